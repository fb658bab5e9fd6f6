<?xml version="1.0" encoding="UTF-8"?>
<!-- A new Spring Boot project. The rehearsal fills in the words in capitals. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>org.springframework.boot</groupId>
    <artifactId>spring-boot-starter-parent</artifactId>
    <version>4.2.1</version>
    <relativePath/>
  </parent>
  <groupId>com.example</groupId>
  <artifactId>shop</artifactId>
  <version>1</version>

  <properties>
    <java.version>25</java.version>
  </properties>

  <repositories>
    <repository>
      <id>rehearsal</id>
      <url>REPOSITORY</url>
      <releases>
        <checksumPolicy>fail</checksumPolicy>
      </releases>
    </repository>
  </repositories>

  <dependencies>
    <!-- DEPENDENCIES -->
    <dependency>
      <groupId>io.github.postrider</groupId>
      <artifactId>postrider-bin</artifactId>
      <version>VERSION</version>
      <scope>runtime</scope>
    </dependency>
  </dependencies>
</project>
