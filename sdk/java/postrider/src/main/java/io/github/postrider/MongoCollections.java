package io.github.postrider;

import static java.util.Objects.requireNonNull;

import com.mongodb.MongoBulkWriteException;
import com.mongodb.MongoClientSettings;
import com.mongodb.MongoCommandException;
import com.mongodb.MongoException;
import com.mongodb.MongoWriteException;
import com.mongodb.ReadPreference;
import com.mongodb.WriteError;
import com.mongodb.client.ClientSession;
import com.mongodb.client.MongoClient;
import com.mongodb.client.MongoCollection;
import com.mongodb.client.MongoDatabase;
import java.util.List;
import java.util.Set;
import org.bson.BsonDocument;
import org.bson.Document;

/** The collections of an outbox or an inbox, and the rules for a transaction that writes to them. */
final class MongoCollections {
  static final int NO_SUCH_TRANSACTION = 251;
  private static final int UNAUTHORIZED = 13;
  // The driver's exceptions for these codes quote the command, an invalid document or a duplicate value.
  private static final Set<Integer> QUOTING = Set.of(UNAUTHORIZED, 121, 11000);

  private final MongoDatabase database;
  private final List<String> required;
  private volatile boolean exist;

  MongoCollections(MongoDatabase database, Names names, List<String> required) {
    if (!names.schema().isEmpty()) {
      ValidationException.check(
          "schema", "not used on MongoDB (hint: leave it empty, and use the database that has the collections)");
    }
    // The application's codecs must not alter a document.
    this.database = requireNonNull(database, "database is null")
        .withCodecRegistry(MongoClientSettings.getDefaultCodecRegistry());
    this.required = required;
  }

  static void requireTransaction(ClientSession session) {
    if (session == null || !session.hasActiveTransaction()) {
      throw new NoTransactionException(
          "no transaction is open (hint: pass the session inside the body of session.withTransaction)");
    }
  }

  /** Returns a collection that exists. A write would create a missing one, and no relay would read it. */
  MongoCollection<BsonDocument> get(String name) {
    if (!exist) {
      requireListed();
      exist = true;
    }
    return database.getCollection(name, BsonDocument.class);
  }

  // In this form, the command needs no privilege. It cannot run in a transaction.
  private void requireListed() {
    Document command = new Document("listCollections", 1)
        .append("filter", new Document("name", new Document("$in", required)))
        .append("nameOnly", true)
        .append("authorizedCollections", true);
    Document reply = database.runCommand(command, ReadPreference.primary());
    List<Document> found = reply.get("cursor", Document.class).getList("firstBatch", Document.class);
    for (String name : required) {
      if (found.stream().noneMatch(collection -> name.equals(collection.getString("name")))) {
        throw new PostriderException(
            "the collection " + database.getName() + "." + name + " does not exist, or the user has no"
                + " privilege on it (hint: check the name of the database, and run \"postrider migrate up\")");
      }
    }
  }

  /** Adds a remedy where the driver names none, and removes what the server quotes of the event. */
  RuntimeException explain(RuntimeException failure) {
    // A MongoDatabase does not reveal its client, so only the driver can compare it with the session's.
    if (failure instanceof IllegalStateException
        && String.valueOf(failure.getMessage()).contains("same MongoClient")) {
      return new NoTransactionException(
          "the session belongs to another MongoClient (hint: start it on the client of Postrider's database)",
          failure);
    }
    WriteError error = switch (failure) {
      case MongoWriteException single -> single.getError();
      case MongoBulkWriteException bulk when !bulk.getWriteErrors().isEmpty() -> bulk.getWriteErrors().getFirst();
      case MongoCommandException command when QUOTING.contains(command.getCode()) ->
          new WriteError(command.getCode(), command.getErrorMessage(), new BsonDocument());
      default -> null;
    };
    if (error == null) {
      return failure;
    }
    String reason = error.getCode() == UNAUTHORIZED
        ? "not authorized on " + String.join(" or ", required)
            + " (hint: log in; a writer needs the action insert, and an inbox also find and update)"
        : error.getMessage().replaceFirst("(?s) dup key:.*", "");
    var plain = new MongoException(error.getCode(), "write in " + database.getName() + ": " + reason);
    ((MongoException) failure).getErrorLabels().forEach(plain::addLabel);
    return plain;
  }

  /**
   * Makes the commit fail even if the caller catches the failure, because MongoDB has no savepoints.
   *
   * <p>Only the server aborts the transaction. If the driver knew, it would run the session's later
   * operations outside any transaction, and {@code withTransaction} would report success.
   */
  static void preventCommit(ClientSession session, Throwable failure) {
    if (!session.hasActiveTransaction() || !(session.getOriginator() instanceof MongoClient client)) {
      return;
    }
    try {
      client.getDatabase("admin").runCommand(session, new Document("abortTransaction", 1),
          ReadPreference.primary());
    } catch (RuntimeException e) {
      if (!(e instanceof MongoException refusal && refusal.getCode() == NO_SUCH_TRANSACTION)) {
        failure.addSuppressed(e);
      }
    }
  }
}
