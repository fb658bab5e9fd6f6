package io.github.postrider.e2e;

import static org.assertj.core.api.Assertions.assertThat;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import io.github.postrider.FlywayMigrations;
import io.github.postrider.Names;
import io.github.postrider.spring.PostriderFlyway;
import java.io.OutputStream;
import java.util.Map;
import liquibase.command.CommandScope;
import liquibase.integration.spring.SpringLiquibase;
import org.flywaydb.core.Flyway;
import org.slf4j.LoggerFactory;
import org.springframework.core.io.DefaultResourceLoader;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** Migrates databases as an application does at its start. Each argument is a step, "=" and a JDBC URL. */
public final class Migrate {
  private static final String CHANGELOG = "db/changelog/db.changelog-master.yaml";

  private Migrate() {}

  public static void main(String[] args) throws Exception {
    ((Logger) LoggerFactory.getLogger(Logger.ROOT_LOGGER_NAME)).setLevel(Level.WARN);
    System.setProperty("liquibase.analytics.enabled", "false");
    for (String argument : args) {
      System.out.println(argument);
      String[] step = argument.split("=", 2);
      var source = new DriverManagerDataSource(step[1]);
      switch (step[0]) {
        case "flyway" ->
            Flyway.configure().dataSource(source).callbacks(PostriderFlyway.callback()).load().migrate();
        case "old-flyway" -> Flyway.configure().dataSource(source).table("postrider_flyway_history")
            .locations("db/postrider/flyway/" + step[1].split(":", 3)[1]).target("4").load().migrate();
        case "fenced" -> { // Schema 5 as a relay with branches leaves it.
          Flyway.configure().dataSource(source).table("postrider_flyway_history")
              .locations("db/postrider/flyway/" + step[1].split(":", 3)[1]).target("11").load().migrate();
          new JdbcTemplate(source).update("UPDATE outbox_version SET version = 1000");
        }
        case "only-flyway" -> FlywayMigrations.migrate(source);
        case "liquibase" -> liquibase("update", step[1]).execute();
        case "old-liquibase" -> {
          liquibase("updateSql", step[1]).setOutput(OutputStream.nullOutputStream()).execute();
          liquibase("updateCount", step[1]).addArgumentValue("count", 5).execute();
        }
        case "flyway-in-schema" -> FlywayMigrations.migrate(source, new Names(schemaOf(step[1]), "", "", ""));
        case "liquibase-in-schema" -> {
          var liquibase = new SpringLiquibase();
          liquibase.setDataSource(source);
          liquibase.setResourceLoader(new DefaultResourceLoader());
          liquibase.setChangeLog("classpath:db/postrider/liquibase/changelog-schema.xml");
          liquibase.setChangeLogParameters(Map.of("postrider.schema", schemaOf(step[1])));
          liquibase.afterPropertiesSet();
        }
        case "check" -> {
          var jdbc = new JdbcTemplate(source);
          assertThat(jdbc.queryForList("SELECT * FROM orders")).isEmpty();
          assertThat(jdbc.queryForList("SELECT branch FROM outbox_health")).isEmpty();
          assertThat(jdbc.queryForObject("SELECT version FROM outbox_version WHERE version < 1000", Integer.class))
              .isGreaterThan(5);
        }
        default -> throw new IllegalArgumentException("unknown step " + step[0]);
      }
    }
  }

  /** Derives a schema from the database's name, because all tests share MySQL's schemas. */
  private static String schemaOf(String url) {
    return url.replaceFirst(".*/(\\w+)\\?.*", "$1_Shop");
  }

  private static CommandScope liquibase(String command, String url) throws Exception {
    return new CommandScope(command).addArgumentValue("url", url).addArgumentValue("changelogFile", CHANGELOG);
  }
}
