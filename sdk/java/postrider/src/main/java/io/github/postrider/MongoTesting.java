package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.mongodb.MongoClientSettings;
import com.mongodb.client.ClientSession;
import com.mongodb.client.FindIterable;
import com.mongodb.client.MongoCollection;
import com.mongodb.client.MongoDatabase;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import org.bson.BsonBinary;
import org.bson.BsonDocument;
import org.bson.BsonInt32;
import org.bson.BsonString;
import org.bson.BsonValue;

/** What {@link Testing} needs MongoDB's driver for. */
public final class MongoTesting {
  private MongoTesting() {}

  /** Returns the committed events that wait in the outbox, in order and with their ids. */
  public static List<Event> written(MongoDatabase database, Names names) {
    return events(outbox(database, names).find());
  }

  /** Starts to watch what the session sees in the outbox, including its own uncommitted events. */
  public static WrittenEvents watch(MongoDatabase database, ClientSession session, Names names) {
    return new WrittenEvents(() -> events(outbox(database, names).find(session)));
  }

  private static MongoCollection<BsonDocument> outbox(MongoDatabase database, Names names) {
    return database.withCodecRegistry(MongoClientSettings.getDefaultCodecRegistry())
        .getCollection(names.table(), BsonDocument.class);
  }

  private static List<Event> events(FindIterable<BsonDocument> found) {
    return found.sort(new BsonDocument("seq", new BsonInt32(1))).map(MongoTesting::event).into(new ArrayList<>());
  }

  private static Event event(BsonDocument document) {
    var empty = new BsonString("");
    var zero = new BsonInt32(0);
    Event.Builder event = Event.builder(document.getString("topic").getValue())
        .id(document.getBinary("event_id").asUuid())
        .key(document.getString("key", empty).getValue())
        .type(document.getString("type", empty).getValue())
        .contentType(document.getString("content_type", empty).getValue())
        .schemaVersion(document.getNumber("schema_version", zero).intValue())
        .subjectVersion(document.getNumber("subject_version", zero).longValue());
    document.getDocument("headers", new BsonDocument())
        .forEach((name, value) -> event.header(name, value.asString().getValue()));
    if (document.isDateTime("available_at")) {
      event.availableAt(Instant.ofEpochMilli(document.getDateTime("available_at").getValue()));
    }
    BsonValue payload = document.get("payload");
    if (payload instanceof BsonString text) {
      return event.body(text.getValue().getBytes(UTF_8)).build();
    }
    return event.body(payload instanceof BsonBinary bytes ? bytes.getData() : null).build();
  }
}
