package io.github.postrider.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import java.sql.SQLException;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;

class ApplicationDatabaseTest {
  @Test
  void aPoolWithoutConnectionsTellsItsSettings() throws SQLException {
    var pool = new HikariDataSource();
    pool.setJdbcUrl("jdbc:postgresql://127.0.0.1/shop");
    pool.setUsername("app");
    pool.setSchema("sales");
    pool.close(); // It now fails without connecting.
    var manager = new DataSourceTransactionManager(pool);
    assertThat(ApplicationDatabase.of(manager))
        .isEqualTo(new ApplicationDatabase("jdbc:postgresql://127.0.0.1/shop?user=app", "sales"));

    pool.setConnectionInitSql("SET search_path = billing");
    assertThatThrownBy(() -> ApplicationDatabase.of(manager)).isInstanceOf(SQLException.class);
  }
}
