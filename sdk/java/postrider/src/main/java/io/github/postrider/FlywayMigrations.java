package io.github.postrider;

import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.flywaydb.core.Flyway;
import org.flywaydb.core.api.FlywayException;
import org.flywaydb.core.api.configuration.Configuration;
import org.flywaydb.core.api.configuration.FluentConfiguration;
import org.jspecify.annotations.Nullable;

/** Creates and upgrades the tables with Flyway, also where another tool came first. */
public final class FlywayMigrations {
  private static final String PLACEHOLDER = "Postrider placeholder";
  private static final String HISTORY = "postrider_flyway_history";
  private static final System.Logger LOG = System.getLogger("io.github.postrider");

  private FlywayMigrations() {}

  /**
   * Applies Postrider's migrations, and records those that another tool has applied. They have their own
   * history table, so their version numbers cannot collide with the application's. Call this after the
   * application's migrations.
   */
  public static void migrate(DataSource source) throws SQLException {
    migrate(source, Names.DEFAULT);
  }

  /** Is {@link #migrate(DataSource)} for other names. It creates their schema if that is missing. */
  public static void migrate(DataSource source, Names names) throws SQLException {
    SqlDialect dialect;
    try (Connection connection = source.getConnection()) {
      dialect = SqlDialect.of(connection);
      if (dialect == SqlDialect.POSTGRES) {
        SchemaChoice.warning(names, connection.getSchema()).ifPresent(text -> LOG.log(Level.WARNING, text));
      }
      if (dialect == SqlDialect.H2 && !names.equals(Names.DEFAULT)) { // Flyway would keep the case of a schema.
        Testing.createTables(connection, names);
        return;
      }
    }
    Flyway flyway = configure(source, dialect, names).load();
    List<String> pending = Stream.of(flyway.info().pending()).map(info -> info.getVersion().getVersion()).toList();
    Set<String> applied = pending.isEmpty() ? Set.of() : applied(source, names);
    // One run either executes or records its migrations, so each stretch of one kind gets a run.
    for (int i = 0; i < pending.size(); i++) {
      boolean skip = applied.contains(pending.get(i));
      boolean skipNext = i + 1 < pending.size() && applied.contains(pending.get(i + 1));
      if (skip != skipNext) {
        configure(source, dialect, names).target(pending.get(i)).skipExecutingMigrations(skip).load().migrate();
      }
    }
    flyway.migrate();
  }

  private static Set<String> applied(DataSource source, Names names) throws SQLException {
    try (Connection connection = source.getConnection()) {
      return Migrations.applied(connection, names);
    }
  }

  private static FluentConfiguration configure(DataSource source, SqlDialect dialect, Names names) {
    FluentConfiguration flyway = Flyway.configure(SqlDialect.class.getClassLoader())
        .dataSource(source)
        .failOnMissingLocations(true)
        .baselineOnMigrate(true)
        .baselineVersion("0");
    if (names.equals(Names.DEFAULT)) {
      return flyway.locations("classpath:db/postrider/flyway/" + Migrations.vendors(dialect).getFirst())
          .placeholderReplacement(false)
          .table(HISTORY);
    }
    // Each set of names has its own history. That of the default names is in the connection's schema, and would
    // claim that the tables exist there.
    int hash = String.join("\n", names.schema(), names.table(), names.prefix(), names.inbox()).hashCode();
    return flyway.locations("classpath:" + Migrations.templatesResource(dialect))
        .placeholderPrefix("{{")
        .placeholderSuffix("}}")
        .placeholders(names.placeholders(dialect, Migrations.read(Migrations.resource(dialect))))
        .defaultSchema(names.schema().isEmpty() ? null : names.schema())
        .table(HISTORY + "_" + Integer.toHexString(hash));
  }

  /**
   * Gives the application's Flyway an empty history if its schema has only Postrider's tables. Flyway would
   * refuse that schema, or with baselineOnMigrate skip the first migration. Call this before it migrates.
   */
  public static void prepare(Configuration application) throws SQLException {
    String[] schemas = application.getSchemas();
    if (schemas.length > 1) {
      return; // The other schemas may have tables that do need a baseline.
    }
    String schema = schemas.length == 1 ? schemas[0] : application.getDefaultSchema();
    DataSource source = application.getDataSource();
    if (!hasOnlyOwnTables(source, schema)) {
      return;
    }
    try {
      // A baseline is the only way to make Flyway create its table there.
      Flyway.configure(application.getClassLoader()).dataSource(source).defaultSchema(schema)
          .table(application.getTable()).tablespace(application.getTablespace()).skipDefaultCallbacks(true)
          .baselineVersion("0").baselineDescription(PLACEHOLDER).load().baseline();
    } catch (FlywayException e) {
      if (hasOnlyOwnTables(source, schema)) { // Otherwise another instance of the application was faster.
        throw e;
      }
    }
    try (Connection connection = source.getConnection(); Statement statement = connection.createStatement()) {
      SqlDialect dialect = SqlDialect.of(connection);
      String table = (schema == null ? "" : dialect.quote(schema) + ".") + dialect.quote(application.getTable());
      statement.execute("DELETE FROM " + table + " WHERE type = 'BASELINE' AND description = '" + PLACEHOLDER + "'");
      if (!connection.getAutoCommit()) {
        connection.commit();
      }
    }
  }

  private static boolean hasOnlyOwnTables(DataSource source, @Nullable String schema) throws SQLException {
    Set<String> tables = tables(source, schema);
    // Each outbox, also that of a "postrider consume", has lanes and controls under its own prefix.
    List<String> prefixes = tables.stream()
        .filter(table -> table.endsWith("_lane"))
        .map(table -> table.substring(0, table.length() - "lane".length()))
        .filter(prefix -> tables.contains(prefix + "control"))
        .collect(Collectors.toCollection(ArrayList::new));
    if (tables.contains("inbox_crash")) {
      prefixes.addAll(List.of("inbox_", "outbox_schema_", "postrider_flyway_history_"));
    }
    return !tables.isEmpty()
        && tables.stream().allMatch(table -> prefixes.stream().anyMatch((table + "_")::startsWith));
  }

  private static Set<String> tables(DataSource source, @Nullable String schema) throws SQLException {
    Set<String> tables = new HashSet<>();
    try (Connection connection = source.getConnection()) {
      boolean isCatalog = schema != null && SqlDialect.of(connection) == SqlDialect.MYSQL;
      try (ResultSet row = connection.getMetaData().getTables(
          isCatalog ? schema : connection.getCatalog(), schema == null ? connection.getSchema() : schema,
          "%", new String[] {"TABLE", "PARTITIONED TABLE"})) {
        while (row.next()) {
          tables.add(row.getString("TABLE_NAME"));
        }
      }
    }
    return tables;
  }
}
