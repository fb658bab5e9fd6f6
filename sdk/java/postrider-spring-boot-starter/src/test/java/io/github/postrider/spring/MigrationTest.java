package io.github.postrider.spring;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.List;
import javax.sql.DataSource;
import org.flywaydb.core.Flyway;
import org.flywaydb.core.api.callback.Callback;
import org.junit.jupiter.api.Test;

class MigrationTest {
  @Test
  void theApplicationKeepsItsOwnFlywayVersions() {
    List<String> before = versions("postrider_flyway_history");
    Flyway.configure()
        .dataSource(Shop.JPA.bean(DataSource.class))
        .locations("db/migration", "db/later")
        .callbacks(PostriderFlyway.callback())
        .load()
        .migrate();
    assertThat(versions("flyway_schema_history")).containsExactly("1", "2");
    assertThat(versions("postrider_flyway_history")).contains("1", "2", "9", "11").isEqualTo(before);
  }

  @Test
  void liquibaseCanRunAgain() throws Exception {
    String query = "SELECT id FROM DATABASECHANGELOG ORDER BY orderexecuted";
    List<String> before = Shop.JDBC.jdbc().queryForList(query, String.class);
    Shop.JDBC.bean(liquibase.integration.spring.SpringLiquibase.class).afterPropertiesSet();
    assertThat(Shop.JDBC.jdbc().queryForList(query, String.class)).hasSizeGreaterThan(1).isEqualTo(before);
  }

  @Test
  void flywayCreatesOtherNames() {
    try (var context = new SmallContext()) {
      context.addManager("manager", Shop.JDBC.bean(DataSource.class));
      context.set("postrider.flyway", "true");
      context.set("postrider.prefix", "other");
      context.set("postrider.table", "other events");
      context.refresh();
      Flyway.configure().dataSource(Shop.JPA.bean(DataSource.class)).callbacks(context.getBean(Callback.class))
          .load().migrate();
      assertThat(Shop.JPA.jdbc().queryForList("SELECT * FROM other_health")).isEmpty();
    }
  }

  private static List<String> versions(String table) {
    return Shop.JPA.jdbc()
        .queryForList("SELECT version FROM " + table + " ORDER BY installed_rank", String.class);
  }
}
