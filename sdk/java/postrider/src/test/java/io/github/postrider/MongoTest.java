package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import com.fasterxml.jackson.databind.JsonNode;
import com.mongodb.ConnectionString;
import com.mongodb.MongoClientSettings;
import com.mongodb.MongoCommandException;
import com.mongodb.MongoException;
import com.mongodb.ServerAddress;
import com.mongodb.TransactionOptions;
import com.mongodb.WriteConcern;
import com.mongodb.client.ClientSession;
import com.mongodb.client.MongoClient;
import com.mongodb.client.MongoClients;
import com.mongodb.client.MongoDatabase;
import com.mongodb.client.model.CreateCollectionOptions;
import com.mongodb.client.model.IndexOptions;
import com.mongodb.client.model.ValidationOptions;
import com.mongodb.event.CommandFailedEvent;
import com.mongodb.event.CommandListener;
import com.mongodb.event.CommandStartedEvent;
import java.io.IOException;
import java.security.MessageDigest;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.bson.BsonDocument;
import org.bson.Document;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;

/** The Go package internal/test/sdkjava provides a migrated database. */
class MongoTest {
  private static final Event ORDER = Event.builder("orders").key(17).payload("{}").build();
  private static final TransactionOptions MAJORITY =
      TransactionOptions.builder().writeConcern(WriteConcern.MAJORITY).build();

  private static ConnectionString url;
  private static MongoClient client;
  private static MongoDatabase database;

  private final MongoOutbox outbox = new MongoOutbox(database);
  private final MongoInbox inbox = new MongoInbox(database, "billing");
  private final Received received = Testing.received(ORDER);
  private final ClientSession session = client.startSession();

  @BeforeAll
  static void connect() {
    String given = System.getenv("POSTRIDER_JAVA_MONGODB");
    assumeTrue(given != null || "all".equals(System.getenv("POSTRIDER_TEST_REQUIRE")));
    url = new ConnectionString(requireNonNull(given, "POSTRIDER_JAVA_MONGODB is not set"));
    client = MongoClients.create(url);
    database = client.getDatabase(url.getDatabase());
    database.createCollection("changes");
  }

  @AfterAll
  static void disconnect() {
    if (client != null) {
      client.close();
    }
  }

  @BeforeEach
  void clear() {
    for (String name : List.of("outbox", "inbox", "inbox_version", "changes")) {
      database.getCollection(name).deleteMany(new Document());
    }
  }

  @AfterEach
  void endSession() {
    session.close();
  }

  @TestFactory
  Stream<DynamicTest> rowVectors() throws IOException {
    return Vectors.each("rows", vector -> {
      clear();
      Event event = Vectors.event(vector.get("event"));
      session.withTransaction(() -> new MongoOutbox(database, Vectors.outbox(vector)).write(session, event));
      JsonNode row = vector.get("row");
      Event got = MongoTesting.written(database, Names.DEFAULT).get(0);
      assertEquals(
          Stream.of("event_id", "topic", "key", "type", "content_type")
              .map(name -> row.hasNonNull(name) ? Vectors.text(row.get(name)) : "").toList(),
          List.of(got.id().toString(), got.topic(), got.key(), got.type(), got.contentType()));
      assertArrayEquals(Vectors.bytes(row.get("payload")), got.payload());
      assertEquals(Vectors.map(row.get("headers"), Vectors::text), got.headers());
      assertEquals(row.get("schema_version").asInt(), got.schemaVersion());
      assertEquals(row.get("subject_version").asLong(), got.subjectVersion());
      JsonNode at = row.at("/available_at/sqlite");
      assertEquals(at.isMissingNode() ? null : Instant.ofEpochMilli(at.asLong()), got.availableAt());

      BsonDocument stored = database.getCollection("outbox", BsonDocument.class).find().first();
      Set<String> fields = new TreeSet<>(List.of("_id", "seq", "lane", "payload", "created_at"));
      row.properties().stream().filter(each -> !each.getValue().isNull())
          .forEach(each -> fields.add(each.getKey()));
      assertEquals(fields, new TreeSet<>(stored.keySet()));
      assertTrue(stored.getTimestamp("seq").getTime() > 0);
      byte[] subject = got.key().isEmpty() ? stored.getBinary("event_id").getData() : got.key().getBytes(UTF_8);
      assertEquals(MessageDigest.getInstance("SHA-256").digest(subject)[0] & 0xff,
          stored.getInt32("lane").getValue());
    });
  }

  @TestFactory
  Stream<DynamicTest> inboxVectors() throws IOException {
    return Vectors.each("inbox", vector -> {
      clear();
      long applied = 0;
      for (JsonNode delivery : vector.get("deliveries")) {
        if (!delivery.hasNonNull("error")) {
          assertEquals(delivery.get("applied").asBoolean(), deliver(vector, delivery));
          applied += delivery.get("applied").asBoolean() ? 1 : 0;
        } else if (delivery.at("/error/code").asText().equals("gap")) {
          assertThrows(GapException.class, () -> deliver(vector, delivery));
        } else {
          Vectors.assertRefused(delivery.get("error"), () -> deliver(vector, delivery));
        }
      }
      Set<String> want = vector.get("rows").valueStream()
          .map(row -> new Document("consumer", Vectors.text(row.get("consumer")))
              .append("event", Vectors.text(row.get("identity"))).toJson())
          .collect(Collectors.toSet());
      assertEquals(want, database.getCollection("inbox").find(Document.parse("{applied_at: {$type: 'date'}}"))
          .map(claim -> claim.get("_id", Document.class).toJson()).into(new TreeSet<>()));
      assertEquals(applied, counts().get(0));
    });
  }

  private boolean deliver(JsonNode vector, JsonNode delivery) {
    Map<String, String> attributes = Map.of(
        "id", Vectors.text(delivery.path("id")),
        "subject", Vectors.text(delivery.path("key")),
        "subjectversion", Vectors.text(delivery.path("subject_version")));
    var event = new Received(Vectors.text(delivery.path("topic")), attributes, Map.of(), "", null);
    var versions = Inbox.Versions.valueOf(vector.path("versions").asText("ignore").toUpperCase(Locale.ROOT));
    Inbox settings = Inbox.builder(Vectors.text(delivery.get("consumer"))).versions(versions).build();
    return new MongoInbox(database, settings).processAndCommit(session, event, (s, e) -> change());
  }

  @Test
  void eventsCommitOrRollBackWithTheirChange() {
    Event odd = ORDER.toBuilder().header("$set", "1").header("a.b", "2").build();
    session.startTransaction();
    change();
    outbox.write(session, odd);
    session.abortTransaction();
    assertEquals(List.of(0L, 0L, 0L), counts());

    session.startTransaction();
    change();
    Event invalid = Event.builder("").payload("").build();
    assertThrows(ValidationException.class, () -> outbox.write(session, List.of(ORDER, invalid)));
    assertEquals(List.of(), outbox.write(session, List.of()));
    List<UUID> ids = outbox.write(session, List.of(odd, ORDER, ORDER));
    session.commitTransaction();
    List<Event> written = MongoTesting.written(database, Names.DEFAULT);
    assertEquals(ids, written.stream().map(Event::id).toList());
    assertEquals(odd.headers(), written.get(0).headers());
  }

  @Test
  void aPayloadMustFitIntoADocument() {
    var generous = new MongoOutbox(database, Outbox.builder().maxPayload(32 << 20).build());
    Event largest = ORDER.toBuilder().payload(new byte[15 << 20]).build();
    Event larger = ORDER.toBuilder().payload(new byte[(15 << 20) + 1]).build();
    session.startTransaction();
    assertThrows(ValidationException.class, () -> generous.write(session, larger));
    generous.write(session, largest);
    session.commitTransaction();
    assertEquals(List.of(0L, 1L, 0L), counts());
  }

  @Test
  void onlyAnOpenTransactionIsAccepted() {
    Runnable refused = () -> {
      assertThrows(NoTransactionException.class, () -> outbox.write(session, ORDER));
      assertThrows(NoTransactionException.class, () -> inbox.process(session, received, (s, e) -> change()));
    };
    refused.run();
    List<Runnable> ends = List.of(session::commitTransaction, session::abortTransaction, session::close);
    for (Runnable end : ends) {
      session.startTransaction(MAJORITY);
      end.run();
      refused.run();
    }
    assertEquals(List.of(0L, 0L, 0L), counts());
  }

  @Test
  void theSessionOfAnotherClientIsRefused() {
    try (MongoClient other = MongoClients.create(url); ClientSession foreign = other.startSession()) {
      foreign.startTransaction();
      other.getDatabase(database.getName()).getCollection("changes").insertOne(foreign, new Document());
      String message =
          assertThrows(NoTransactionException.class, () -> outbox.write(foreign, ORDER)).getMessage();
      assertTrue(message.contains("another MongoClient"), message);
      assertThrows(MongoException.class, foreign::commitTransaction);
    }
    assertEquals(List.of(0L, 0L, 0L), counts());
  }

  @Test
  void anUnmigratedDatabaseIsRefusedAndACaughtRefusalPreventsTheCommit() {
    MongoDatabase unmigrated = client.getDatabase("unmigrated");
    for (boolean changeFirst : List.of(true, false)) {
      session.startTransaction();
      if (changeFirst) {
        change();
      }
      var refusal =
          assertThrows(PostriderException.class, () -> new MongoOutbox(unmigrated).write(session, ORDER));
      assertTrue(refusal.getMessage().matches(".*unmigrated.outbox does not exist.*migrate up.*"),
          refusal.getMessage());
      assertThrows(MongoException.class, this::change);
      assertThrows(MongoException.class, session::commitTransaction);
    }
    assertThrows(PostriderException.class,
        () -> new MongoInbox(unmigrated, "c").processAndCommit(session, received, (s, e) -> change()));
    assertEquals(List.of(0L, 0L, 0L), counts());
    assertFalse(unmigrated.listCollectionNames().iterator().hasNext());
  }

  @Test
  void theServersRefusalDoesNotQuoteTheEvent() {
    var validation = new ValidationOptions().validator(new Document("key", "other"));
    database.createCollection("strict", new CreateCollectionOptions().validationOptions(validation));
    var strict = new MongoOutbox(database, Outbox.builder().names(new Names("", "strict", "", "")).build());
    Event event = ORDER.toBuilder().key("secret").build();
    var refusal =
        assertThrows(MongoException.class, () -> session.withTransaction(() -> strict.write(session, event)));
    assertEquals(121, refusal.getCode());
    assertFalse((refusal + " " + refusal.getCause()).contains("secret"));
  }

  @Test
  void aMissingPrivilegeDoesNotQuoteTheEvent() {
    var reply = BsonDocument.parse("{code: 13, errmsg: 'not authorized to execute command { key: secret }'}");
    assertConcealed(13, () -> {
      throw new MongoCollections(database, Names.DEFAULT, List.of("outbox"))
          .explain(new MongoCommandException(reply, new ServerAddress()));
    });
  }

  @Test
  void aUniqueIndexOrARefusedVersionDoesNotQuoteTheKey() {
    database.getCollection("picky").createIndex(new Document("key", 1), new IndexOptions().unique(true));
    var writer = new MongoOutbox(database, Outbox.builder().names(new Names("", "picky", "", "")).build());
    Event event = ORDER.toBuilder().key("secret").subjectVersion(1).build();
    assertConcealed(11000, () -> session.withTransaction(() -> writer.write(session, List.of(event, event))));

    var validation = new ValidationOptions().validator(new Document("version", 0));
    database.createCollection("picky_version", new CreateCollectionOptions().validationOptions(validation));
    var picky = new MongoInbox(database,
        Inbox.builder("c").names(new Names("", "", "", "picky")).versions(Inbox.Versions.SKIP_STALE).build());
    assertConcealed(121, () -> picky.processAndCommit(session, Testing.received(event), (s, e) -> change()));
  }

  private static void assertConcealed(int code, Runnable call) {
    var refusal = assertThrows(MongoException.class, call::run);
    assertEquals(code, refusal.getCode());
    assertFalse((refusal + " " + refusal.getCause()).contains("secret"), refusal.toString());
  }

  @Test
  void afterTheServerHasAbortedARetryWritesTheEventOnce() {
    var attempts = new AtomicInteger();
    session.withTransaction(() -> {
      Runnable insert = () -> database.getCollection("changes").insertOne(session, new Document("_id", 1));
      insert.run();
      if (attempts.incrementAndGet() == 1) {
        assertThrows(MongoException.class, insert::run);
      }
      return outbox.write(session, ORDER);
    });
    assertEquals(2, attempts.get());
    assertEquals(List.of(1L, 1L, 0L), counts());
  }

  @Test
  void theInboxJoinsOnlyATransactionThatCommitsWithAMajority() {
    for (WriteConcern concern : List.of(WriteConcern.ACKNOWLEDGED, WriteConcern.W1)) {
      session.startTransaction(TransactionOptions.builder().writeConcern(concern).build());
      assertThrows(NoTransactionException.class, () -> inbox.process(session, received, (s, e) -> change()));
      session.abortTransaction();
    }
    assertTrue(session.withTransaction(() -> inbox.process(session, received, (s, e) -> change()), MAJORITY));
    assertEquals(List.of(1L, 0L, 1L), counts());
  }

  @Test
  void aFailedHandlerLeavesNoClaimEvenIfTheCallerCommits() {
    session.startTransaction(MAJORITY);
    assertThrows(IOException.class, () -> inbox.process(session, received, (s, e) -> {
      change();
      throw new IOException();
    }));
    assertThrows(MongoException.class, session::commitTransaction);
    assertEquals(List.of(0L, 0L, 0L), counts());
  }

  @Test
  void aHandlerThatKeepsIgnoringAFailedWriteFailsSoon() {
    var taken = new Document("_id", 1);
    database.getCollection("changes").insertOne(taken);
    for (boolean writesOn : List.of(false, true)) {
      var runs = new AtomicInteger();
      MongoInbox.Handler<RuntimeException> handler = (s, e) -> {
        assertTrue(runs.incrementAndGet() <= 3);
        assertThrows(MongoException.class, () -> database.getCollection("changes").insertOne(s, taken));
        if (writesOn) {
          change();
        }
      };
      var failure =
          assertThrows(PostriderException.class, () -> inbox.processAndCommit(session, received, handler));
      assertTrue(failure.getMessage().contains("failed write"), failure.getMessage());
      assertEquals(3, runs.get());
      assertEquals(List.of(1L, 0L, 0L), counts());
    }
  }

  @Test
  void aHandlerThatAbortsIsNoSuccess() {
    Consumer<ClientSession> abort = ClientSession::abortTransaction;
    for (Consumer<ClientSession> end : List.of(abort, abort.andThen(ClientSession::startTransaction))) {
      assertThrows(PostriderException.class,
          () -> inbox.processAndCommit(session, received, (s, e) -> end.accept(s)));
    }
    assertEquals(List.of(0L, 0L, 0L), counts());
  }

  @Test
  void aConcurrentDuplicateIsRetriedAndItsCommitWaitsForAMajority() {
    session.startTransaction(MAJORITY);
    assertTrue(inbox.process(session, received, (s, e) -> change()));
    List<String> commits = new ArrayList<>();
    var listener = new CommandListener() {
      @Override
      public void commandStarted(CommandStartedEvent event) {
        if (event.getCommandName().equals("commitTransaction")) {
          commits.add(event.getCommand().getDocument("writeConcern").getString("w").getValue());
        }
      }

      @Override
      public void commandFailed(CommandFailedEvent event) {
        session.commitTransaction();
      }
    };
    var settings = MongoClientSettings.builder().applyConnectionString(url).writeConcern(WriteConcern.W1);
    try (MongoClient other = MongoClients.create(settings.addCommandListener(listener).build());
        ClientSession second = other.startSession()) {
      var racing = new MongoInbox(other.getDatabase(database.getName()), "billing");
      assertFalse(racing.processAndCommit(second, received, (s, e) -> fail("applied twice")));
    }
    assertEquals(List.of("majority"), commits);
    assertEquals(List.of(1L, 0L, 1L), counts());
  }

  private void change() {
    database.getCollection("changes").insertOne(session, new Document());
  }

  private static List<Long> counts() {
    return Stream.of("changes", "outbox", "inbox")
        .map(name -> database.getCollection(name).countDocuments()).toList();
  }
}
