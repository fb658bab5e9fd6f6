package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;

/** Each {@link Dialect}, and H2. A new constant there would break an application's exhaustive switch. */
enum SqlDialect {
  POSTGRES,
  /** MySQL and MariaDB. */
  MYSQL,
  SQLITE,
  /** Only for tests, because no relay reads it. */
  H2;

  /** Returns the dialect of a connection, without a round trip to the server. */
  static SqlDialect of(Connection connection) throws SQLException {
    String product = connection.getMetaData().getDatabaseProductName();
    return switch (product) {
      case "PostgreSQL" -> POSTGRES;
      case "MySQL", "MariaDB" -> MYSQL;
      case "SQLite" -> SQLITE;
      case "H2" -> H2;
      default -> throw new PostriderException(
          product + " is not supported (hint: use PostgreSQL, MySQL, MariaDB or SQLite, or H2 in tests)");
    };
  }

  static SqlDialect of(Dialect dialect) {
    return switch (dialect) {
      case POSTGRES -> POSTGRES;
      case MYSQL -> MYSQL;
      case SQLITE -> SQLITE;
    };
  }

  String quote(String name) {
    // H2 folds the case of a name in backticks, so that a test can write it without quotes.
    String mark = this == MYSQL || this == H2 ? "`" : "\"";
    return mark + name.replace(mark, mark + mark) + mark;
  }

  String defaultSchema() {
    return switch (this) {
      case POSTGRES -> "public";
      case MYSQL, H2 -> "";
      case SQLITE -> "main";
    };
  }

  /** Binds a topic, a key or an identity. MySQL stores them as bytes, whatever the connection's charset. */
  void setExactText(PreparedStatement statement, int index, String text) throws SQLException {
    if (this == MYSQL) {
      statement.setBytes(index, text.getBytes(UTF_8));
    } else {
      statement.setString(index, text);
    }
  }
}
