package io.github.postrider.relay;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.postrider.Event;
import io.github.postrider.FlywayMigrations;
import io.github.postrider.Names;
import io.github.postrider.spring.SpringOutbox;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.support.TransactionTemplate;

/** The relay reads the outboxes that the application writes to. */
@Timeout(300)
class SchemaTest {
  private static final String SERVER = System.getenv("SPRING_DATASOURCE_URL");

  @Test
  void aSchemaInTheUrlMustBeNamed() throws Exception {
    String url = "--spring.datasource.url=" + database("shop") + "&currentSchema=shop";
    assertThatThrownBy(() -> application().run(url))
        .cause().hasMessageContainingAll("status 1: error: ", "postrider.schema");
    for (String schema : List.of("public", "shop")) {
      try (var context = application().run(url, "--postrider.schema=" + schema)) {
        assertHandled(context);
      }
    }
  }

  @Test
  void poolsWithDifferentSchemasShareNoOutbox() throws Exception {
    String url = "--spring.datasource.url=" + database("sales", "billing");
    try (var first = application().run(url, "--spring.datasource.hikari.schema=sales")) {
      assertHandled(first);
      assertThatThrownBy(() -> application().run(url, "--spring.datasource.hikari.schema=billing"))
          .cause().hasMessageContainingAll("each other's events", "postrider.schema");
    }
  }

  @Test
  void aFileListsTheTargetsOfARoutingDataSource(@TempDir Path folder) throws Exception {
    String north = database();
    String south = database();
    Path file = Files.writeString(folder.resolve("relay.yaml"), """
        admin: {listen: 'off'}
        databases: [{name: north, url: '%s'}, {name: south, url: '%s'}]
        """.formatted(north, south));
    var tenants = new Tenants();
    tenants.setTargetDataSources(Map.of("north", migrated(north), "south", migrated(south)));
    assertThatThrownBy(() -> application(tenants).run()).cause().hasMessageContaining("postrider.relay.config");
    for (String database : List.of("", north)) {
      try (var context = application(tenants).run("--postrider.relay.config=" + file, "--postrider.relay.database=" + database)) {
        for (String tenant : List.of("north", "south")) {
          tenants.current = tenant;
          assertHandled(context);
        }
      }
    }
  }

  private static final class Tenants extends AbstractRoutingDataSource {
    volatile String current = "north";

    @Override
    protected Object determineCurrentLookupKey() {
      return current;
    }
  }

  private static void assertHandled(ConfigurableApplicationContext context) throws InterruptedException {
    Event event = Event.builder("orders").payload("{}").build();
    UUID id = context.getBean(TransactionTemplate.class).execute(_ -> context.getBean(SpringOutbox.class).write(event));
    assertThat(context.getBean(RelayTest.Recorder.class).events.take().id()).isEqualTo(id.toString());
  }

  /** Returns the URL of a new database with these schemas. */
  static String database(String... schemas) {
    String name = "spring_" + UUID.randomUUID().toString().replace("-", "");
    new JdbcTemplate(new DriverManagerDataSource(SERVER)).execute("CREATE DATABASE " + name);
    String url = SERVER.replaceFirst("/\\w+\\?", "/" + name + "?");
    for (String schema : schemas) {
      new JdbcTemplate(new DriverManagerDataSource(url)).execute("CREATE SCHEMA " + schema);
    }
    return url;
  }

  private static DataSource migrated(String url) throws Exception {
    var source = new DriverManagerDataSource(url);
    FlywayMigrations.migrate(source, new Names("events", "", "", ""));
    return source;
  }

  private static SpringApplicationBuilder application(DataSource source) {
    return application().properties("spring.flyway.enabled=false", "postrider.schema=events")
        .initializers((GenericApplicationContext context) -> context.registerBean(DataSource.class, () -> source));
  }

  private static SpringApplicationBuilder application() {
    return new SpringApplicationBuilder(RelayTest.Application.class)
        .web(WebApplicationType.NONE)
        .properties("logging.level.root=warn", "postrider.flyway=true", "postrider.relay.handler=handler");
  }
}
