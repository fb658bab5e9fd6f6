package io.github.postrider.spring;

import io.github.postrider.Names;
import io.github.postrider.Testing;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;
import org.springframework.boot.jdbc.DataSourceBuilder;
import org.springframework.jdbc.datasource.SimpleDriverDataSource;

/**
 * Creates the tables in H2 at their first use, because "postrider migrate up" cannot reach a test's database.
 * That works with or without Flyway or Liquibase.
 */
final class H2Tables {
  private static final AtomicBoolean WARNED = new AtomicBoolean();

  private final DataSource source;
  private final Names names;
  private volatile boolean checked;

  H2Tables(DataSource source, Names names) {
    this.source = source;
    this.names = names;
  }

  static boolean isH2(Connection connection) throws SQLException {
    return connection.getMetaData().getDatabaseProductName().equals("H2");
  }

  /** Returns the connection, after it has made sure that the tables exist if the database is H2. */
  Connection prepare(Connection connection) throws SQLException {
    if (!checked) {
      if (isH2(connection)) {
        if (!WARNED.getAndSet(true)) {
          LogFactory.getLog(H2Tables.class).warn("the database is H2, which suits only tests: no relay can read it");
        }
        // DDL would commit the application's transaction.
        try (Connection other = connectBeside(connection)) {
          Testing.createTables(other, names);
        }
      }
      checked = true;
    }
    return connection;
  }

  /** Bypasses the pool where it can, because the callers' transactions may hold all its connections. */
  private Connection connectBeside(Connection held) throws SQLException {
    if (held.getMetaData().getURL().equals("jdbc:h2:mem:")) { // Each connection to it has a database of its own.
      return source.getConnection();
    }
    String schema = held.getSchema();
    Connection direct;
    try {
      direct = DataSourceBuilder.derivedFrom(source).type(SimpleDriverDataSource.class).build().getConnection();
    } catch (SQLException | RuntimeException untold) { // The data source does not tell its URL or login.
      return source.getConnection();
    }
    try {
      direct.setSchema(schema);
    } catch (SQLException e) {
      direct.close();
      throw e;
    }
    return direct;
  }
}
