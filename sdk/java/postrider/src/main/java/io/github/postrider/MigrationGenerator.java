package io.github.postrider;

import static java.util.Objects.requireNonNull;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * Turns the Go module's migrations into the jar's resources. Each build runs it, and the jar leaves it out.
 * Flyway and Liquibase verify checksums, so its output for a released migration must never change.
 */
final class MigrationGenerator {
  private static final String CHANGELOG = """
      <?xml version="1.0" encoding="UTF-8"?>
      <databaseChangeLog logicalFilePath="postrider"
          xmlns="http://www.liquibase.org/xml/ns/dbchangelog"
          xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
          xsi:schemaLocation="http://www.liquibase.org/xml/ns/dbchangelog
              http://www.liquibase.org/xml/ns/dbchangelog/dbchangelog-4.0.xsd">
      """;

  private static final String NEEDS_SCHEMA = """
        <preConditions onFailMessage="set the changelog parameter postrider.schema">
          <changeLogPropertyDefined property="postrider.schema"/>
        </preConditions>
      """;
  // Names refuses the syntax of a parameter, so this schema stands for it until the end.
  private static final Names IN_SCHEMA = new Names("postrider_schema_parameter", "", "", "");

  private MigrationGenerator() {}

  /** Takes the folders of the migrations, of the classes and of H2's migrations. */
  public static void main(String[] args) throws IOException {
    Path target = Path.of(args[1]);
    var changelog = new StringBuilder(CHANGELOG);
    var inSchema = new StringBuilder(CHANGELOG + NEEDS_SCHEMA);
    for (SqlDialect dialect : SqlDialect.values()) {
      List<String> all = new ArrayList<>();
      var traces = new MigrationTraces(dialect);
      var queries = new StringBuilder();
      Path folder = dialect == SqlDialect.H2 ? Path.of(args[2]) : Path.of(args[0], Texts.lower(dialect.name()));
      for (Path file : list(folder)) {
        String name = file.getFileName().toString();
        List<String> lines = Files.readString(file).replace("{{doorbell}}", "auto").lines().toList();
        List<String> up = dialect == SqlDialect.H2 ? lines : upSection(name, lines); // H2's files are not for goose.
        String versioned = name.replaceFirst("0*(\\d+)_", "V$1__");
        write(target.resolve(Migrations.templatesResource(dialect) + "/" + versioned), template(up));
        for (String vendor : Migrations.vendors(dialect)) {
          write(target.resolve("db/postrider/flyway/" + vendor + "/" + versioned), flyway(dialect, up));
        }
        String trace = traces.next(split(up));
        queries.append(name.replaceFirst("0*(\\d+)_.*", "$1") + " " + trace + "\n");
        changelog.append(changeSet(dialect, Names.DEFAULT, name.replace(".sql", ""), trace, split(up)));
        if (dialect == SqlDialect.POSTGRES || dialect == SqlDialect.MYSQL) {
          inSchema.append(changeSet(dialect, IN_SCHEMA, name.replace(".sql", "-" + IN_SCHEMA.schema()), trace, split(up)));
        }
        all.addAll(split(up));
      }
      write(target.resolve(Migrations.tracesResource(dialect)), queries.toString());
      write(target.resolve(Migrations.resource(dialect)), String.join(Migrations.SEPARATOR, all));
    }
    write(target.resolve("db/postrider/liquibase/changelog.xml"), changelog + "</databaseChangeLog>\n");
    write(target.resolve("db/postrider/liquibase/changelog-schema.xml"),
        inSchema.toString().replace(IN_SCHEMA.schema(), "${postrider.schema}") + "</databaseChangeLog>\n");
  }

  /** Fails without the markers, because the Down section, which drops the tables, would then be included. */
  static List<String> upSection(String name, List<String> lines) {
    List<String> up = lines.subList(0, Math.max(0, lines.indexOf("-- +goose Down")));
    if (!up.contains("-- +goose Up")) {
      throw new IllegalArgumentException(
          "migration " + name + ": want the line \"-- +goose Up\" and then the line \"-- +goose Down\"");
    }
    return up;
  }

  /** Returns the same text as "postrider migrate print --format flyway". */
  private static String flyway(SqlDialect dialect, List<String> up) {
    return Names.DEFAULT.expand(dialect, template(up));
  }

  private static String template(List<String> up) {
    String text = up.stream().filter(line -> !line.startsWith("-- +goose")).collect(Collectors.joining("\n"));
    return text.stripTrailing() + "\n";
  }

  private static String changeSet(SqlDialect dialect, Names names, String name, String trace, List<String> statements) {
    var xml = new StringBuilder("  <changeSet id=\"%s-%s\" author=\"postrider\" dbms=\"%s\">\n"
        .formatted(Texts.lower(dialect.name()), name, String.join(",", Migrations.vendors(dialect))));
    // A precondition is no part of the checksum.
    xml.append("    <preConditions onFail=\"MARK_RAN\" onSqlOutput=\"IGNORE\">\n")
        .append("      <sqlCheck expectedResult=\"0\">" + escape(names.expand(dialect, trace)) + "</sqlCheck>\n")
        .append("    </preConditions>\n");
    for (String statement : statements) {
      String sql = escape(names.expand(dialect, statement));
      xml.append("    <sql splitStatements=\"false\" stripComments=\"false\">" + sql + "</sql>\n");
    }
    return xml + "  </changeSet>\n";
  }

  private static String escape(String text) {
    return text.replace("&", "&amp;").replace("<", "&lt;");
  }

  /** Splits as goose does: at a semicolon that ends a line, except in a marked statement. */
  private static List<String> split(List<String> up) {
    List<String> statements = new ArrayList<>();
    List<String> lines = new ArrayList<>();
    boolean marked = false;
    for (String line : up) {
      if (line.startsWith("-- +goose Statement")) {
        marked = line.startsWith("-- +goose StatementBegin");
      } else if (marked || !(line.isBlank() || line.strip().startsWith("--"))) {
        lines.add(line);
      }
      String last = lines.isEmpty() ? "" : lines.getLast().split(" --", 2)[0].stripTrailing();
      if (!marked && last.endsWith(";")) {
        lines.set(lines.size() - 1, last.substring(0, last.length() - 1));
        statements.add(String.join("\n", lines));
        lines.clear();
      }
    }
    if (!lines.isEmpty()) {
      throw new IllegalArgumentException("this statement has no end: " + lines.getFirst());
    }
    return statements;
  }

  private static List<Path> list(Path folder) throws IOException {
    try (Stream<Path> files = Files.list(folder)) {
      return files.filter(file -> file.toString().endsWith(".sql")).sorted().toList();
    }
  }

  private static void write(Path file, String text) throws IOException {
    Files.createDirectories(requireNonNull(file.getParent()));
    Files.writeString(file, text);
  }
}
