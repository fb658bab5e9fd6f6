package io.github.postrider.spring;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.PlatformTransactionManager;

/**
 * Detects that the server has abandoned a transaction, which a commit does not report. PostgreSQL fails
 * every later statement. MySQL silently begins another transaction, so only a missing savepoint shows it.
 */
final class RollbackProbe {
  private static final String SAVEPOINT = "SAVEPOINT postrider_begin";

  private final PlatformTransactionManager manager;
  private volatile boolean unsuitable;

  RollbackProbe(PlatformTransactionManager manager, boolean savepoint) {
    this.manager = manager;
    unsuitable = !savepoint;
  }

  /** Sets a savepoint at the start of a MySQL transaction, and reports whether it did. */
  boolean mark(ConnectionHolder holder) {
    try {
      if (unsuitable || choosesConnectionLate() || !isMySql(holder.getConnection())) {
        unsuitable = true;
        return false;
      }
      execute(holder.getConnection(), SAVEPOINT);
      return true;
    } catch (SQLException | RuntimeException e) {
      // An exception at this point would leave the transaction bound to the thread.
      LogFactory.getLog(RollbackProbe.class).warn("cannot watch this transaction for caught deadlocks", e);
      return false;
    }
  }

  static void check(Connection connection, boolean marked) throws SQLException {
    execute(connection, marked ? "RELEASE " + SAVEPOINT : "SELECT 1");
  }

  // An early statement would fix the route before the application has chosen it.
  private boolean choosesConnectionLate() throws SQLException {
    DataSource source = TransactionManagers.dataSource(manager);
    return source == null
        || source.isWrapperFor(AbstractRoutingDataSource.class)
        || source.isWrapperFor(LazyConnectionDataSourceProxy.class);
  }

  private static boolean isMySql(Connection connection) throws SQLException {
    String product = connection.getMetaData().getDatabaseProductName();
    return "MySQL".equals(product) || "MariaDB".equals(product);
  }

  private static void execute(Connection connection, String sql) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      statement.execute(sql);
    }
  }
}
