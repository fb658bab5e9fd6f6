package io.github.postrider.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.SimpleDriverDataSource;

class ApplicationDatabaseTest {
  @Test
  void aPoolWithoutConnectionsTellsItsSettings() throws SQLException {
    var pool = new HikariDataSource();
    pool.setJdbcUrl("jdbc:postgresql://127.0.0.1/shop");
    pool.setUsername("app");
    pool.setSchema("sales");
    pool.setConnectionInitSql("SET TIME ZONE 'UTC'");
    pool.close(); // It now fails without connecting.
    var manager = new DataSourceTransactionManager(pool);
    assertThat(ApplicationDatabase.of(manager))
        .isEqualTo(new ApplicationDatabase("jdbc:postgresql://127.0.0.1/shop?user=app", "sales"));

    pool.setConnectionInitSql("SET search_path = billing");
    assertThatThrownBy(() -> ApplicationDatabase.of(manager)).isInstanceOf(SQLException.class);
  }

  @Test
  void soDoesAnotherDataSourceBehindAWrapper() throws SQLException {
    String url = "jdbc:postgresql://127.0.0.1/shop";
    var source = new SimpleDriverDataSource(DriverManager.getDriver(url), url, "app", "") {
      @Override
      public Connection getConnection() throws SQLException {
        throw new SQLException("down");
      }
    };
    source.setSchema("sales");
    assertThat(ApplicationDatabase.of(new DataSourceTransactionManager(new DelegatingDataSource(source))))
        .isEqualTo(new ApplicationDatabase("jdbc:postgresql://127.0.0.1/shop?user=app", "sales"));
  }
}
