package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/**
 * The SQL of Postrider's tables. For the default names, the jar also has files for migration tools:
 *
 * <ul>
 *   <li>Flyway: {@code db/postrider/flyway/} and then postgresql, mysql, mariadb, sqlite or h2
 *   <li>Liquibase: {@code db/postrider/liquibase/changelog.xml}, or {@code changelog-schema.xml} for the schema in the
 *       parameter {@code postrider.schema}
 * </ul>
 */
public final class Migrations {
  static final String SEPARATOR = "\n-- next statement\n";

  private Migrations() {}

  /** Returns the statements that create all tables in an existing schema. Run them in one transaction. */
  public static List<String> statements(Dialect dialect, Names names) {
    return statements(SqlDialect.of(dialect), names);
  }

  static List<String> statements(SqlDialect dialect, Names names) {
    return List.of(names.expand(dialect, read(resource(dialect))).split(SEPARATOR, -1));
  }

  /** Returns the numbers of the migrations that the tables show, whichever tool has applied them. */
  static Set<String> applied(Connection connection, Names names) throws SQLException {
    SqlDialect dialect = SqlDialect.of(connection);
    Set<String> applied = new HashSet<>();
    for (String line : read(tracesResource(dialect)).lines().toList()) {
      if (line.contains("FROM {{version}}") && !applied.contains("1")) { // The first migration creates that table.
        continue;
      }
      String[] trace = names.expand(dialect, line).split(" ", 2);
      try (Statement statement = connection.createStatement(); ResultSet row = statement.executeQuery(trace[1])) {
        if (row.next() && row.getInt(1) == 1) {
          applied.add(trace[0]);
        }
      }
    }
    return applied;
  }

  static String read(String resource) {
    try (InputStream in = Migrations.class.getResourceAsStream("/" + resource)) {
      if (in == null) {
        throw new IllegalStateException(resource + " is missing from the class path");
      }
      return new String(in.readAllBytes(), UTF_8);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  /** Returns the names that Spring Boot and Liquibase have for the dialect's databases. */
  static List<String> vendors(SqlDialect dialect) {
    return switch (dialect) {
      case POSTGRES -> List.of("postgresql");
      case MYSQL -> List.of("mysql", "mariadb");
      case SQLITE -> List.of("sqlite");
      case H2 -> List.of("h2");
    };
  }

  /** Names the file that has a line for each migration, with its number and the query that recognizes it. */
  static String tracesResource(SqlDialect dialect) {
    return "io/github/postrider/" + Texts.lower(dialect.name()) + ".traces";
  }

  /** Names the folder of Flyway's files that have tokens for the names. */
  static String templatesResource(SqlDialect dialect) {
    return "io/github/postrider/flyway/" + Texts.lower(dialect.name());
  }

  static String resource(SqlDialect dialect) {
    return "io/github/postrider/" + Texts.lower(dialect.name()) + ".sql";
  }
}
