package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.mongodb.client.ClientSession;
import com.mongodb.client.MongoDatabase;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.time.Instant;
import java.util.List;
import java.util.UUID;
import org.bson.BsonBinary;
import org.bson.BsonDateTime;
import org.bson.BsonDocument;
import org.bson.BsonInt32;
import org.bson.BsonInt64;
import org.bson.BsonNull;
import org.bson.BsonObjectId;
import org.bson.BsonString;
import org.bson.BsonTimestamp;

/**
 * Writes events in a transaction of MongoDB's synchronous driver. Threads can share it.
 *
 * <p>Count a version in your document, and write the events last. Concurrent writers of one document then
 * conflict, so their events keep their order.
 */
public final class MongoOutbox {
  private static final int LARGEST_PAYLOAD = 15 << 20; // A document may have 16 MiB.

  private final Outbox settings;
  private final MongoCollections collections;

  /** Creates a writer with the default names and limits. */
  public MongoOutbox(MongoDatabase database) {
    this(database, new Outbox());
  }

  /** Creates a writer with the names, limits and trace of {@code settings}. */
  public MongoOutbox(MongoDatabase database, Outbox settings) {
    this.settings = settings;
    collections = new MongoCollections(database, settings.names(), List.of(settings.names().table()));
  }

  /** Writes one event and returns its id. See {@link #write(ClientSession, List)}. */
  public UUID write(ClientSession session, Event event) {
    return write(session, List.of(event)).getFirst();
  }

  /**
   * Inserts the events, in order, in the session's transaction, and returns their ids. If the insert fails,
   * the transaction is aborted on the server. Let the exception propagate.
   *
   * @throws NoTransactionException if the session has no open transaction
   * @throws ValidationException if any event breaks a rule; nothing is written
   */
  public List<UUID> write(ClientSession session, List<Event> events) {
    MongoCollections.requireTransaction(session);
    List<Insert.Row> rows = settings.rows(events);
    for (int i = 0; i < rows.size(); i++) {
      int size = rows.get(i).event().payloadSize();
      ValidationException.check(i, "payload",
          size > LARGEST_PAYLOAD ? Texts.tooLong(size, LARGEST_PAYLOAD) : null);
    }
    try {
      if (!rows.isEmpty()) {
        var now = new BsonDateTime(System.currentTimeMillis());
        List<BsonDocument> documents = rows.stream().map(row -> document(row, now)).toList();
        collections.get(settings.names().table()).insertMany(session, documents);
      }
    } catch (RuntimeException e) {
      RuntimeException failure = collections.explain(e);
      MongoCollections.preventCommit(session, failure);
      throw failure;
    }
    return Outbox.ids(rows);
  }

  private static BsonDocument document(Insert.Row row, BsonDateTime now) {
    Event event = row.event();
    var id = new BsonBinary(row.id());
    byte[] payload = event.body();
    BsonDocument document = new BsonDocument("_id", new BsonObjectId())
        .append("seq", new BsonTimestamp(0, 0)) // The server replaces it with the event's place in the order.
        .append("event_id", id)
        .append("lane", new BsonInt32(lane(event.key().isEmpty() ? id.getData() : event.key().getBytes(UTF_8))))
        .append("topic", new BsonString(event.topic()))
        .append("key", new BsonString(event.key()))
        .append("payload", payload == null ? BsonNull.VALUE : new BsonBinary(payload))
        .append("content_type", new BsonString(event.contentType()));
    if (!event.type().isEmpty()) {
      document.append("type", new BsonString(event.type()));
    }
    if (event.schemaVersion() != 0) {
      document.append("schema_version", new BsonInt32(event.schemaVersion()));
    }
    if (event.subjectVersion() != 0) {
      document.append("subject_version", new BsonInt64(event.subjectVersion()));
    }
    String json = row.headers();
    if (json != null) {
      var headers = new BsonDocument();
      Json.of(json).strings().forEach((name, value) -> headers.append(name, new BsonString(value)));
      document.append("headers", headers);
    }
    Instant availableAt = event.availableAt();
    if (availableAt != null) {
      document.append("available_at", new BsonDateTime(availableAt.toEpochMilli()));
    }
    return document.append("created_at", now);
  }

  private static int lane(byte[] subject) {
    try {
      return Byte.toUnsignedInt(MessageDigest.getInstance("SHA-256").digest(subject)[0]);
    } catch (NoSuchAlgorithmException e) {
      throw new IllegalStateException("every Java platform has SHA-256", e);
    }
  }
}
