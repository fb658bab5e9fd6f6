package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNullElse;

import java.net.URLEncoder;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.OffsetDateTime;
import java.time.ZoneOffset;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import org.jspecify.annotations.Nullable;

/** Helpers for an application's tests. They work with any test framework, and need no relay or broker. */
public final class Testing {
  private Testing() {}

  /**
   * Saves every event that this JVM writes from now on, committed or not, for {@code postrider catalog
   * --jsonl}. Each JVM adds a file, so remove the directory before a run.
   */
  public static void recordEvents(Path directory) {
    Recording.current = new Recording(directory);
  }

  /** Creates all tables in a database that has none, such as {@code jdbc:sqlite::memory:}, and commits. */
  public static void createTables(Connection connection, Names names) throws SQLException {
    SqlDialect dialect = SqlDialect.of(connection);
    List<String> statements = Migrations.statements(dialect, names);
    boolean autoCommit = connection.getAutoCommit();
    connection.setAutoCommit(false);
    try (Statement statement = connection.createStatement()) {
      if (dialect == SqlDialect.H2 && !names.schema().isEmpty()) {
        statement.execute(names.expand(dialect, "CREATE SCHEMA IF NOT EXISTS {{schema}}"));
      }
      for (String sql : statements) {
        statement.execute(sql);
      }
      connection.commit();
    } catch (SQLException e) {
      connection.rollback();
      throw e;
    } finally {
      connection.setAutoCommit(autoCommit);
    }
  }

  /** Returns the undelivered events that the connection sees in the outbox, in order and with their ids. */
  public static List<Event> written(Connection connection, Names names) throws SQLException {
    SqlDialect dialect = SqlDialect.of(connection);
    String sql = names.expand(dialect, "SELECT * FROM {{outbox}} ORDER BY id");
    List<Event> events = new ArrayList<>();
    try (Statement statement = connection.createStatement(); ResultSet row = statement.executeQuery(sql)) {
      while (row.next()) {
        events.add(Event.builder(text(row.getObject("topic")))
            .id(UUID.fromString(row.getString("event_id")))
            .key(text(requireNonNullElse(row.getObject("key"), "")))
            .type(requireNonNullElse(row.getString("type"), ""))
            .body(row.getBytes("payload"))
            .contentType(row.getString("content_type"))
            .headers(Json.of(requireNonNullElse(row.getString("headers"), "{}")).strings())
            .schemaVersion(row.getInt("schema_version"))
            .subjectVersion(row.getLong("subject_version"))
            .availableAt(time(dialect, row, "available_at"))
            .build());
      }
    }
    return events;
  }

  /** Starts to watch what the connection sees in the outbox, including its own uncommitted events. */
  public static WrittenEvents watch(Connection connection, Names names) {
    return new WrittenEvents(() -> written(connection, names));
  }

  /** Returns the event as a consumer receives it, from the source "test". It gets an id if it has none. */
  public static Received received(Event event) {
    Map<String, String> attributes = Map.of(
        "specversion", "1.0",
        "id", Objects.requireNonNullElseGet(event.id(), EventIds::next).toString(),
        "source", "test",
        "type", event.type().isEmpty() ? event.topic() : event.type(),
        "subject", event.key(),
        "time", Instant.now().toString(),
        "dataschemaversion", Integer.toString(event.schemaVersion()),
        "subjectversion", Long.toString(event.subjectVersion()));
    String contentType = event.body() == null ? "" : event.contentType();
    return new Received(event.topic(), attributes, event.headers(), contentType, event.body());
  }

  /** Returns the headers of a webhook request that is signed now. Its body is the event's payload. */
  public static Map<String, String> webhookHeaders(Received event, String secret) {
    return signedHeaders(event, Webhook.signed(secret));
  }

  static Map<String, String> signedHeaders(Received event, Webhook webhook) {
    Map<String, String> headers = new HashMap<>();
    event.attributes().forEach((name, value) -> headers.put("ce-" + name, percentEncode(value)));
    event.headers().forEach((name, value) -> headers.put(name, percentEncode(value)));
    headers.put(Messages.ENCODED, String.join(",", event.headers().keySet()));
    if (!event.contentType().isEmpty()) {
      headers.put(Messages.CONTENT_TYPE, event.contentType());
    }
    String id = percentEncode(event.id());
    String timestamp = Long.toString(Instant.now().getEpochSecond());
    byte[] body = requireNonNullElse(event.payload(), new byte[0]);
    headers.put(Webhook.ID, id);
    headers.put(Webhook.TIMESTAMP, timestamp);
    headers.put(Webhook.SIGNATURE, String.join(" ", webhook.sign(id, timestamp, body)));
    return headers;
  }

  private static String percentEncode(String text) {
    return URLEncoder.encode(text, UTF_8).replace("+", "%20");
  }

  private static String text(Object value) {
    return value instanceof byte[] bytes ? new String(bytes, UTF_8) : value.toString();
  }

  private static @Nullable Instant time(SqlDialect dialect, ResultSet row, String column) throws SQLException {
    if (row.getObject(column) == null) {
      return null;
    }
    return switch (dialect) {
      case POSTGRES -> row.getObject(column, OffsetDateTime.class).toInstant();
      case MYSQL, H2 -> row.getObject(column, LocalDateTime.class).toInstant(ZoneOffset.UTC);
      case SQLITE -> Instant.ofEpochMilli(row.getLong(column));
    };
  }
}
