package io.github.postrider;

import java.sql.Connection;
import java.sql.SQLException;

/** The SQL dialect of a database that a relay can read. */
public enum Dialect {
  POSTGRES,
  /** MySQL and MariaDB. */
  MYSQL,
  SQLITE;

  /** Returns the dialect of a connection, without a round trip to the server. */
  public static Dialect of(Connection connection) throws SQLException {
    return switch (SqlDialect.of(connection)) {
      case POSTGRES -> POSTGRES;
      case MYSQL -> MYSQL;
      case SQLITE -> SQLITE;
      case H2 -> throw new PostriderException(
          "H2 is not supported outside tests (hint: create its tables with Testing.createTables)");
    };
  }
}
