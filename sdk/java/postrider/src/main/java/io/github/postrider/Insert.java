package io.github.postrider;

import static java.util.Objects.requireNonNull;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Types;
import java.time.Instant;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.util.EnumMap;
import java.util.EnumSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.StringJoiner;
import java.util.UUID;
import org.jspecify.annotations.Nullable;

/** The statement that adds rows to one outbox table. */
final class Insert {
  /** A valid event with its final id, and its headers as JSON. */
  record Row(UUID id, Event event, @Nullable String headers) {
    long size() {
      return (long) event.payloadSize() + (headers == null ? 0 : headers.length());
    }

    /** Returns a column after which the row has only default values. */
    Column last() {
      if (event.availableAt() != null || !event.contentType().equals(Event.JSON)) {
        return Column.AVAILABLE_AT;
      }
      if (event.schemaVersion() != 0 || event.subjectVersion() != 0) {
        return Column.SUBJECT_VERSION;
      }
      return headers != null ? Column.HEADERS : Column.PAYLOAD;
    }
  }

  /** Each column costs the server time, so the statement for one row leaves out trailing defaults. */
  enum Column {
    EVENT_ID, TOPIC, KEY, TYPE, PAYLOAD, HEADERS, SCHEMA_VERSION, SUBJECT_VERSION, CONTENT_TYPE, AVAILABLE_AT
  }

  /** A statement for one row, and the text that adds another. */
  private record Template(List<Column> columns, String firstRow, String nextRow) {}

  // The limits of one statement. MariaDB allows 16 MiB of text, in which a byte can take two.
  private static final int MAX_ROWS = 500;
  private static final int MAX_BYTES = 3 << 20;

  private static final DateTimeFormatter TIME =
      DateTimeFormatter.ofPattern("uuuu-MM-dd HH:mm:ss.SSSSSS", Locale.ROOT).withZone(ZoneOffset.UTC);

  private final SqlDialect dialect;
  private final Map<Column, Template> templates = new EnumMap<>(Column.class);

  Insert(SqlDialect dialect, Names names) {
    this.dialect = dialect;
    var head = new StringJoiner(", ", names.expand(dialect, "INSERT INTO {{outbox}} ("), ") VALUES ");
    var values = new StringJoiner(", ", "(", ")");
    for (Column last : Column.values()) {
      head.add(dialect.quote(Texts.lower(last.name())));
      values.add("?");
      List<Column> columns = List.copyOf(EnumSet.range(Column.EVENT_ID, last));
      templates.put(last, new Template(columns, head + values.toString(), ", " + values));
    }
  }

  /** Inserts the rows in order, in as few statements as the limits allow. */
  void run(Connection connection, List<Row> rows) throws SQLException {
    int end = 0;
    while (end < rows.size()) {
      int start = end;
      long size = 0;
      do {
        size += rows.get(end++).size();
      } while (end < rows.size() && end - start < MAX_ROWS && size + rows.get(end).size() <= MAX_BYTES);
      execute(connection, rows.subList(start, end));
    }
  }

  private void execute(Connection connection, List<Row> rows) throws SQLException {
    // A batch names all columns, which keeps the number of different statements small.
    Column last = rows.size() == 1 ? rows.getFirst().last() : Column.AVAILABLE_AT;
    Template template = requireNonNull(templates.get(last));
    String sql = template.firstRow().concat(template.nextRow().repeat(rows.size() - 1));
    try (PreparedStatement statement = connection.prepareStatement(sql)) {
      int index = 1;
      for (Row row : rows) {
        for (Column column : template.columns()) {
          bind(statement, index++, column, row);
        }
      }
      int inserted = Transactions.update(statement);
      if (inserted != rows.size()) {
        throw new SQLException("the outbox took " + inserted + " rows for " + rows.size()
            + " events (hint: roll back, and look for a trigger or a rule that drops rows)");
      }
    }
  }

  private void bind(PreparedStatement statement, int index, Column column, Row row) throws SQLException {
    Event event = row.event();
    switch (column) {
      case EVENT_ID -> setLiteral(statement, index, row.id().toString());
      case TOPIC -> dialect.setExactText(statement, index, event.topic());
      case KEY -> dialect.setExactText(statement, index, event.key());
      case TYPE -> statement.setString(index, event.type().isEmpty() ? null : event.type());
      case PAYLOAD -> statement.setBytes(index, event.body());
      case HEADERS -> setLiteral(statement, index, row.headers());
      case SCHEMA_VERSION -> setVersion(statement, index, event.schemaVersion());
      case SUBJECT_VERSION -> setVersion(statement, index, event.subjectVersion());
      case CONTENT_TYPE -> statement.setString(index, event.contentType());
      case AVAILABLE_AT -> setTime(statement, index, event.availableAt());
    }
  }

  private void setTime(PreparedStatement statement, int index, @Nullable Instant at) throws SQLException {
    if (at == null) {
      setLiteral(statement, index, null);
    } else if (dialect == SqlDialect.SQLITE) {
      statement.setLong(index, at.toEpochMilli());
    } else {
      // As text, the time depends on neither the JVM's nor the session's time zone.
      setLiteral(statement, index, TIME.format(at) + (dialect == SqlDialect.POSTGRES ? "Z" : ""));
    }
  }

  /** Binds a text that the server parses as the column's type. */
  private void setLiteral(PreparedStatement statement, int index, @Nullable String text) throws SQLException {
    if (dialect == SqlDialect.POSTGRES) {
      statement.setObject(index, text, Types.OTHER);
    } else {
      statement.setString(index, text);
    }
  }

  private static void setVersion(PreparedStatement statement, int index, long version) throws SQLException {
    if (version == 0) {
      statement.setNull(index, Types.BIGINT);
    } else {
      statement.setLong(index, version);
    }
  }
}
