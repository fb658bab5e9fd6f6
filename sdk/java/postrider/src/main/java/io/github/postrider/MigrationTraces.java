package io.github.postrider;

import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Derives, for each migration, a query that returns 1 if any tool has applied it, and otherwise 0.
 *
 * <p>A migration is recognized by the last table that it creates, or else by the schema version that it sets.
 * Any other migration is repeatable, and counts as applied only where it could undo a later version.
 */
final class MigrationTraces {
  private static final Pattern TABLE = Pattern.compile("CREATE TABLE (?:IF NOT EXISTS )?\\{\\{(\\w+)}}");
  private static final Pattern VERSION = Pattern.compile("UPDATE \\{\\{version}} SET version = (\\d+)");
  // The row 1000 keeps earlier releases from an outbox with branches. If it is alone, it stands for version 5.
  private static final String STORED =
      "(SELECT coalesce(max(nullif(version, 1000)), max(CASE version WHEN 1000 THEN 5 END)) FROM {{version}})";

  private final SqlDialect dialect;
  private String version = "1";

  MigrationTraces(SqlDialect dialect) {
    this.dialect = dialect;
  }

  /** Returns the query for the dialect's next migration, with tokens for the names. */
  String next(List<String> statements) {
    List<String> conditions = new ArrayList<>();
    last(TABLE, statements).ifPresent(token -> conditions.add(exists(token)));
    Optional<String> set = last(VERSION, statements);
    version = set.orElse(version);
    // MySQL's DDL has no transactions, so a migration can have stopped after its last table.
    if (set.isPresent() && (conditions.isEmpty() || dialect == SqlDialect.MYSQL)) {
      conditions.add(STORED + " >= " + version);
    }
    if (conditions.isEmpty() && statements.stream().anyMatch(sql -> sql.contains("{{inbox"))) {
      conditions.add("1 = 0"); // The version says nothing about an inbox.
    }
    String applied = conditions.isEmpty() ? STORED + " > " + version : String.join(" AND ", conditions);
    return "SELECT CASE WHEN " + applied + " THEN 1 ELSE 0 END";
  }

  private String exists(String token) {
    return switch (dialect) {
      case POSTGRES -> "to_regclass($name${{" + token + "}}$name$) IS NOT NULL";
      case MYSQL -> "EXISTS (SELECT 1 FROM information_schema.tables"
          + " WHERE table_schema = {{text:schema}} AND table_name = {{text:" + token + "}})";
      case SQLITE -> "EXISTS (SELECT 1 FROM {{schema}}.sqlite_master WHERE name = CAST({{text:" + token + "}} AS TEXT))";
      case H2 -> "1 = 0"; // Its migration is repeatable.
    };
  }

  private static Optional<String> last(Pattern start, List<String> statements) {
    return statements.stream().map(start::matcher).filter(Matcher::lookingAt).map(match -> match.group(1))
        .reduce((_, later) -> later);
  }
}
