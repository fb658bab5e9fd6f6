package io.github.postrider.mongodb;

import java.util.Objects;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Bean;
import org.springframework.data.mongodb.MongoDatabaseFactory;
import org.springframework.data.mongodb.MongoTransactionManager;

/** A Spring Boot application on MongoDB. The Go launcher leaves JDBC, or its drivers, out of the class path. */
@EnableAutoConfiguration
public class MongoShop {
  static String url() {
    return Objects.requireNonNull(System.getenv("POSTRIDER_JAVA_MONGODB"), "set it to a migrated database");
  }

  public static SpringApplicationBuilder application() {
    return new SpringApplicationBuilder(MongoShop.class)
        .web(WebApplicationType.NONE)
        .properties(
            "spring.main.banner-mode=off",
            "logging.level.root=warn",
            "spring.data.mongodb.repositories.type=none",
            // The first name is that of Spring Boot 3, and the second that of 4.
            "spring.data.mongodb.uri=" + url(),
            "spring.mongodb.uri=" + url());
  }

  @Bean
  MongoTransactionManager transactionManager(MongoDatabaseFactory factory) {
    return new MongoTransactionManager(factory);
  }
}
