package io.github.postrider;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Instant;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.function.Function;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;

class OutboxTest extends DatabaseFixture {
  @TestFactory
  Stream<DynamicTest> validationVectors() throws IOException {
    return Vectors.each("validation", vector -> {
      connection.rollback();
      List<Event> events = vector.get("events").valueStream().map(Vectors::event).toList();
      List<UUID> ids = List.of();
      if (vector.hasNonNull("error")) {
        Vectors.assertRefused(vector.get("error"), () -> Vectors.outbox(vector).write(connection, events));
      } else {
        ids = Vectors.outbox(vector).write(connection, events);
        assertEquals(events.size(), ids.size());
      }
      assertEquals(ids, writtenIds());
    });
  }

  @TestFactory
  Stream<DynamicTest> rowVectors() throws IOException {
    return Vectors.each("rows", vector -> {
      connection.rollback();
      Event event = Vectors.event(vector.get("event"));
      Vectors.outbox(vector).write(connection, event);
      Vectors.outbox(vector).write(connection, List.of(event, event));
      for (var column : vector.get("row").properties()) {
        assertColumn(column.getKey(), column.getValue());
      }
    });
  }

  private void assertColumn(String name, JsonNode want) throws SQLException, IOException {
    SqlDialect dialect = SqlDialect.of(connection);
    List<List<String>> rows = query("SELECT o." + name + " FROM outbox o ORDER BY id");
    assertEquals(3, rows.size());
    for (int i = 0; i < rows.size(); i++) {
      String got = rows.get(i).get(0);
      if (name.equals("headers") && got != null) {
        assertEquals(
            Vectors.map(want, Vectors::text), Vectors.map(Vectors.MAPPER.readTree(got), Vectors::text));
        assertFalse(want.isNull());
      } else if (name.equals("available_at") && !want.isNull()) {
        JsonNode at = want.get(Texts.lower(dialect.name()));
        Instant instant = switch (dialect) {
          case POSTGRES -> Vectors.time(at);
          case MYSQL, H2 -> Instant.parse(at.asText().replace(' ', 'T') + "Z");
          case SQLITE -> Instant.ofEpochMilli(at.asLong());
        };
        assertEquals(instant, written().get(i).availableAt());
      } else {
        assertEquals(Vectors.text(want), got, name);
      }
    }
  }

  @Test
  void storesEachOptionalFieldWithoutTheOthers() throws SQLException {
    Function<Event, List<Object>> fields = e ->
        Arrays.asList(e.headers(), e.schemaVersion(), e.subjectVersion(), e.contentType(), e.availableAt());
    for (Event.Builder builder : List.of(
        ORDER.toBuilder().header("note", "a"),
        ORDER.toBuilder().schemaVersion(2),
        ORDER.toBuilder().subjectVersion(3),
        ORDER.toBuilder().contentType("text/plain"),
        ORDER.toBuilder().availableAt(Instant.parse("2030-01-01T00:00:00Z")))) {
      outbox.write(connection, builder.build());
      assertEquals(fields.apply(builder.build()), fields.apply(written().get(0)));
      connection.rollback();
    }
  }

  @Test
  void commitsAndRollsBackWithTheTransaction() throws SQLException {
    UUID kept = outbox.write(connection, ORDER);
    connection.commit();
    outbox.write(connection, ORDER);
    connection.rollback();
    assertEquals(List.of(kept), writtenIds());
  }

  @Test
  void refusesAutoCommit() throws SQLException {
    connection.setAutoCommit(true);
    assertThrows(NoTransactionException.class, () -> outbox.write(connection, ORDER));
    assertEquals(List.of(), written());
  }

  @Test
  void refusesAReadOnlyConnection() throws SQLException {
    try (Connection readOnly = database.beginReadOnly()) {
      var e = assertThrows(NoTransactionException.class, () -> outbox.write(readOnly, ORDER));
      assertTrue(e.getMessage().contains("read-only"));
    }
  }

  @Test
  void keepsTheOrderOfMoreEventsThanFitInAStatement() throws SQLException {
    List<UUID> ids = outbox.write(connection, Collections.nCopies(1001, ORDER));
    assertEquals(1001, ids.size());
    assertEquals(ids, writtenIds());
    assertEquals(ids, ids.stream().distinct().sorted().toList());
    assertTrue(ids.stream().allMatch(id -> id.version() == 7 && id.variant() == 2));
  }

  @Test
  void writesMoreBytesThanFitInAStatement() throws SQLException {
    // The drivers escape each NUL, which makes this more than MariaDB's largest packet.
    Event large = ORDER.toBuilder().payload(new byte[1 << 20]).build();
    outbox.write(connection, Collections.nCopies(9, large));
    assertEquals(List.of(List.of("9")), query("SELECT count(*) FROM outbox WHERE length(payload) = 1048576"));
  }

  @Test
  void writesAlthoughTheTraceFails() throws SQLException {
    Outbox traced = Outbox.builder().trace(headers -> {
      headers.put("tracestate", "a=b");
      throw new IllegalStateException();
    }).build();
    traced.write(connection, ORDER);
    assertEquals(Map.of(), written().get(0).headers());
  }

  @Test
  void testHelpersCarryAnEventFromTheOutboxToAWebhook() throws SQLException {
    String secret = "whsec_" + "A".repeat(32);
    Event event = ORDER.toBuilder().key("é +17").type("placed").header("note", " é%20\"\\")
        .contentType("text/plain").payload("é").schemaVersion(2).subjectVersion(3).build();
    UUID id = outbox.write(connection, event);
    Received sent = Testing.received(written().get(0));
    Received got = Webhook.signed(secret).receive(Testing.webhookHeaders(sent, secret), sent.payload());
    assertEquals(List.of(id.toString(), "é +17", "placed", "text/plain", "é", event.headers(), 2, 3L),
        List.of(got.id(), got.key(), got.type(), got.contentType(), got.text(), got.headers(),
            got.schemaVersion(), got.subjectVersion()));
  }

  private List<UUID> writtenIds() throws SQLException {
    return written().stream().map(Event::id).toList();
  }
}
