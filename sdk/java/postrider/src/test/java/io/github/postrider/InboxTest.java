package io.github.postrider;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeFalse;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;

class InboxTest extends DatabaseFixture {
  private final Inbox inbox = new Inbox("billing");
  private final Received event = Testing.received(ORDER);
  // The handler's effect is an event in the outbox.
  private final Inbox.Handler<RuntimeException> apply = (c, e) -> outbox.write(c, ORDER);

  @TestFactory
  Stream<DynamicTest> inboxVectors() throws IOException {
    return Vectors.each("inbox", vector -> {
      clear();
      for (JsonNode delivery : vector.get("deliveries")) {
        int before = written().size();
        boolean applied = delivery.path("applied").asBoolean();
        if (!delivery.hasNonNull("error")) {
          assertEquals(applied, deliver(vector, delivery));
        } else if (delivery.at("/error/code").asText().equals("gap")) {
          assertThrows(GapException.class, () -> deliver(vector, delivery));
        } else {
          Vectors.assertRefused(delivery.get("error"), () -> deliver(vector, delivery));
        }
        connection.commit(); // Even a commit after an error must keep nothing.
        assertEquals(before + (applied ? 1 : 0), written().size());
      }
      Set<List<String>> want = vector.get("rows").valueStream()
          .map(row -> List.of(Vectors.text(row.get("consumer")), Vectors.text(row.get("identity"))))
          .collect(Collectors.toSet());
      assertEquals(want, Set.copyOf(query("SELECT consumer, identity FROM inbox")));
    });
  }

  private boolean deliver(JsonNode vector, JsonNode delivery) throws SQLException {
    Map<String, String> attributes = Map.of(
        "id", Vectors.text(delivery.path("id")),
        "subject", Vectors.text(delivery.path("key")),
        "subjectversion", Vectors.text(delivery.path("subject_version")));
    var received = new Received(Vectors.text(delivery.path("topic")), attributes, Map.of(), "", null);
    String versions = vector.path("versions").asText("ignore").toUpperCase(Locale.ROOT);
    return Inbox.builder(Vectors.text(delivery.get("consumer"))).versions(Inbox.Versions.valueOf(versions))
        .build().process(connection, received, apply);
  }

  @Test
  void aNameIsClaimedOnceForEachCause() throws SQLException {
    var cause = new Received("orders", Map.of("id", "1"), Map.of(), "", null);
    var inbox = new Inbox("billing");
    assertEquals(List.of(true, false, true), List.of(inbox.once(connection, cause, "invoice"),
        inbox.once(connection, cause, "invoice"), inbox.once(connection, cause, "receipt")));
    assertEquals(List.of(List.of("written")), query("SELECT DISTINCT consumer FROM inbox"));
  }

  private static Received signedWithSource(String source, String signedSource) {
    Webhook webhook = Webhook.signed("whsec_" + "A".repeat(32));
    String id = signedSource + "%201";
    String now = Long.toString(System.currentTimeMillis() / 1000);
    return webhook.receive(Map.of("ce-specversion", "1.0", "ce-id", "1", "ce-source", source, Webhook.ID, id,
        Webhook.TIMESTAMP, now, Webhook.SIGNATURE, webhook.sign(id, now, new byte[0]).get(0)), null);
  }

  @Test
  void anIdThatIsSignedWithItsSourceCountsPerSource() throws SQLException {
    for (String source : List.of("/a", "/b", "/a")) {
      new Inbox("c").claim(connection, signedWithSource(source, source));
    }
    assertEquals(List.of(List.of("/a 1"), List.of("/b 1")), query("SELECT identity FROM inbox ORDER BY 1"));
    assertThrows(WebhookSignatureException.class, () -> signedWithSource("/c", "/a"));
  }

  @Test
  void aRefusedRowIsNoDuplicate() throws SQLException {
    assumeFalse(database.name().equals("SQLITE"), "SQLite cannot add a constraint");
    execute("ALTER TABLE inbox ADD CONSTRAINT picky CHECK (consumer <> 'refused')");
    connection.commit();
    try {
      assertThrows(SQLException.class, () -> new Inbox("refused").claim(connection, event));
    } finally {
      connection.rollback();
      execute("ALTER TABLE inbox DROP CONSTRAINT picky");
      connection.commit();
    }
  }

  // The library keeps no dead letters, so a foreign message is an exception and has no identity.
  @TestFactory
  Stream<DynamicTest> identityVectors() throws IOException {
    return Vectors.each("identities", vector -> {
      connection.rollback();
      Inbox configured = Inbox.builder("c").idsPerSource(vector.get("ids_per_source").asBoolean()).build();
      List<List<String>> want = List.of();
      if (vector.get("foreign").asBoolean()) {
        assertThrows(PostriderException.class, () -> configured.claim(connection, Vectors.receive(vector)));
      } else {
        assertTrue(configured.claim(connection, Vectors.receive(vector)));
        want = List.of(List.of(Vectors.text(vector.get("identity"))));
      }
      assertEquals(want, query("SELECT identity FROM inbox"));
    });
  }

  @Test
  void undoesAFailedHandlerEvenIfTheCallerCommits() throws SQLException {
    assertThrows(IOException.class, () -> inbox.process(connection, event, (c, e) -> {
      apply.handle(c, e);
      throw new IOException();
    }));
    assertThrows(OutOfMemoryError.class, () -> inbox.process(connection, event, (c, e) -> {
      new Inbox("nested").process(c, e, apply);
      throw new OutOfMemoryError();
    }));
    assertThrows(SQLException.class, () -> inbox.process(connection, event, (c, e) -> execute("SELECT x")));
    connection.commit();
    assertEquals(List.of(), written());
    assertTrue(inbox.process(connection, event, apply));
  }

  @Test
  void reportsATransactionThatDidNotSurviveTheHandler() throws SQLException {
    assertEnded((c, e) -> c.rollback());
    if (SqlDialect.of(connection) == SqlDialect.POSTGRES) {
      assertEnded((c, e) -> assertThrows(SQLException.class, () -> execute("SELECT x")));
    }
  }

  private void assertEnded(Inbox.Handler<RuntimeException> handler) throws SQLException {
    var e = assertThrows(SQLException.class, () -> inbox.process(connection, event, handler));
    assertTrue(e.getMessage().contains("failed or ended"), e.getMessage());
    connection.rollback();
  }

  @Test
  void appliesConcurrentDuplicatesOnce() throws Exception {
    int copies = 4;
    var ready = new CyclicBarrier(copies);
    Callable<Boolean> delivery = () -> {
      ready.await();
      try (Connection own = database.begin()) {
        boolean applied = inbox.process(own, event, apply);
        own.commit();
        return applied;
      }
    };
    ExecutorService threads = Executors.newFixedThreadPool(copies);
    List<Future<Boolean>> results = threads.invokeAll(Collections.nCopies(copies, delivery));
    threads.shutdown();
    int applied = 0;
    for (Future<Boolean> result : results) {
      applied += result.get() ? 1 : 0;
    }
    assertEquals(1, applied);
    assertEquals(1, written().size());
  }

  @Test
  void refusesAutoCommitAndReadOnlyConnections() throws SQLException {
    connection.setAutoCommit(true);
    try (Connection readOnly = database.beginReadOnly()) {
      for (Connection refused : List.of(connection, readOnly)) {
        assertThrows(NoTransactionException.class, () -> inbox.process(refused, event, (c, e) -> {}));
        assertThrows(NoTransactionException.class, () -> inbox.claim(refused, event));
      }
    }
  }

  @Test
  void takesTheTopicFromARequestOfConsume() {
    var headers = Map.of("ce-specversion", "1.0", "ce-id", "1", "Postrider-Topic", "orders");
    assertEquals("orders", Webhook.unsigned().receive(headers, null).topic());
  }

  @Test
  void refusesVersionsWithoutATopic() {
    Inbox versioned = Inbox.builder("billing").versions(Inbox.Versions.SKIP_STALE).build();
    Received bare = Testing.received(ORDER.toBuilder().subjectVersion(1).build()).withTopic("");
    var e = assertThrows(ValidationException.class, () -> versioned.claim(connection, bare));
    assertEquals("topic", e.field());
  }
}
