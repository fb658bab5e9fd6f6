package io.github.postrider.spring;

import io.github.postrider.Names;
import io.github.postrider.Testing;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;

/** Creates the tables in H2 at their first use, because "postrider migrate up" cannot reach a test's database. */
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
        try (Connection other = source.getConnection()) {
          Testing.createTables(other, names);
        }
      }
      checked = true;
    }
    return connection;
  }
}
