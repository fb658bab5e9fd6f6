package io.github.postrider.e2e;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.mongodb.ConnectionString;
import com.mongodb.client.ClientSession;
import com.mongodb.client.MongoClient;
import com.mongodb.client.MongoClients;
import com.mongodb.client.MongoDatabase;
import io.github.postrider.Event;
import io.github.postrider.Inbox;
import io.github.postrider.MongoInbox;
import io.github.postrider.MongoOutbox;
import io.github.postrider.Testing;
import java.io.IOException;
import java.time.Instant;
import java.util.Base64;
import java.util.List;
import java.util.UUID;
import org.springframework.boot.logging.LogLevel;
import org.springframework.boot.logging.LoggingSystem;

/**
 * The Java side of the test across languages on MongoDB. It reads events as JSON Lines. "write URL" writes
 * them in one transaction, and "consume URL CONSUMER" prints "applied" or "skipped" for each.
 */
public final class MongoPeer {
  private MongoPeer() {}

  public static void main(String[] arguments) throws IOException {
    LoggingSystem.get(MongoPeer.class.getClassLoader()).setLogLevel(null, LogLevel.OFF); // It logs to stdout.
    List<JsonNode> lines = new ObjectMapper().readerFor(JsonNode.class).<JsonNode>readValues(System.in).readAll();
    List<Event> events = lines.stream().map(MongoPeer::event).toList();
    var url = new ConnectionString(arguments[1]);
    try (MongoClient client = MongoClients.create(url); ClientSession session = client.startSession()) {
      MongoDatabase database = client.getDatabase(url.getDatabase());
      if (arguments[0].equals("write")) {
        session.withTransaction(() -> new MongoOutbox(database).write(session, events));
        return;
      }
      var inbox =
          new MongoInbox(database, Inbox.builder(arguments[2]).versions(Inbox.Versions.SKIP_STALE).build());
      for (Event event : events) {
        boolean applied = inbox.processAndCommit(session, Testing.received(event), (s, e) -> {});
        System.out.println(applied ? "applied" : "skipped");
      }
    }
  }

  private static Event event(JsonNode line) {
    JsonNode available = line.get("available_ms");
    Event.Builder event = Event.builder(line.get("topic").asText())
        .id(UUID.fromString(line.get("id").asText()))
        .key(line.get("key").asText())
        .type(line.get("type").asText())
        .contentType(line.get("content_type").asText())
        .schemaVersion(line.get("schema_version").asInt())
        .subjectVersion(line.get("subject_version").asLong())
        .availableAt(available.isNull() ? null : Instant.ofEpochMilli(available.asLong()));
    line.get("headers").properties().forEach(each -> event.header(each.getKey(), each.getValue().asText()));
    JsonNode payload = line.get("payload_base64");
    if (payload.isNull()) {
      return event.tombstone().build();
    }
    return event.payload(Base64.getDecoder().decode(payload.asText())).build();
  }
}
