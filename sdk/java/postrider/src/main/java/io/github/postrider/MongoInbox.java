package io.github.postrider;

import com.mongodb.MongoException;
import com.mongodb.ReadPreference;
import com.mongodb.TransactionOptions;
import com.mongodb.WriteConcern;
import com.mongodb.client.ClientSession;
import com.mongodb.client.MongoDatabase;
import com.mongodb.client.model.FindOneAndUpdateOptions;
import com.mongodb.client.model.UpdateOptions;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.bson.BsonDocument;
import org.bson.Document;

/** Applies each event once, in a transaction of MongoDB's synchronous driver. Threads can share it. */
public final class MongoInbox {
  /** Applies an event in the given session. It must neither commit nor abort. */
  @FunctionalInterface
  public interface Handler<X extends Exception> {
    void handle(ClientSession session, Received event) throws X;
  }

  private static final List<BsonDocument> KEEP_OR_SET_TIME =
      List.of(BsonDocument.parse("{$set: {applied_at: {$ifNull: ['$applied_at', '$$NOW']}}}"));
  private static final TransactionOptions OWN_TRANSACTION = TransactionOptions.builder()
      .writeConcern(WriteConcern.MAJORITY).readPreference(ReadPreference.primary()).build();
  // The server aborts a transaction after an election or an ignored failed write. Only the latter recurs.
  private static final int MOST_ABORTS = 3;

  private final Inbox settings;
  private final String claims;
  private final String versions;
  private final MongoCollections collections;

  /** Creates an inbox with the default settings. Under a new name, a consumer applies each event anew. */
  public MongoInbox(MongoDatabase database, String consumer) {
    this(database, new Inbox(consumer));
  }

  /** Creates an inbox with the consumer, names and options of {@code settings}. */
  public MongoInbox(MongoDatabase database, Inbox settings) {
    this.settings = settings;
    claims = settings.names().inbox();
    versions = claims + "_version";
    List<String> required =
        settings.versions() == Inbox.Versions.IGNORE ? List.of(claims) : List.of(claims, versions);
    collections = new MongoCollections(database, settings.names(), required);
  }

  /**
   * Runs {@link #process} in a new transaction of the session, and returns after a majority has its commit.
   * After a transient error, such as a conflict with another consumer, the handler can run again.
   */
  public boolean processAndCommit(ClientSession session, Received event, Handler<RuntimeException> handler) {
    var aborts = new AtomicInteger();
    return session.withTransaction(() -> {
      if (aborts.get() >= MOST_ABORTS) {
        throw new PostriderException(
            "the server aborted the transaction " + aborts + " times (hint: let the exception of a failed write"
                + " propagate, and finish within transactionLifetimeLimitSeconds)");
      }
      try {
        boolean applied = process(session, event, handler);
        aborts.incrementAndGet(); // Another run follows only if the commit finds the transaction aborted.
        return applied;
      } catch (MongoException e) {
        if (e.getCode() == MongoCollections.NO_SUCH_TRANSACTION) {
          aborts.incrementAndGet();
        }
        throw e;
      }
    }, OWN_TRANSACTION);
  }

  /**
   * Calls the handler and returns true, or returns false for a duplicate or stale event. Commit afterwards,
   * also for a duplicate, and only then acknowledge the message. If the claim or the handler fails, the
   * transaction is aborted on the server. Let the exception propagate.
   *
   * @throws NoTransactionException unless the session has a transaction with the write concern majority
   */
  public <X extends Exception> boolean process(ClientSession session, Received event, Handler<X> handler)
      throws X {
    MongoCollections.requireTransaction(session);
    // A failover could otherwise undo the claim, or the earlier claim that made this one a duplicate.
    WriteConcern concern = session.getTransactionOptions().getWriteConcern();
    if (concern == null || !"majority".equals(concern.getWObject())) {
      throw new NoTransactionException(
          "the transaction does not commit with a majority (hint: let the inbox begin the transaction, or add"
              + " w=majority to the connection string)");
    }
    String identity = settings.identity(event);
    if (settings.checksVersion(event)) {
      Inbox.checkSubject(event, false);
    }
    long number = session.getServerSession().getTransactionNumber();
    try {
      boolean apply = claim(session, identity, event);
      if (apply) {
        handler.handle(session, event);
      }
      if (!session.hasActiveTransaction() || session.getServerSession().getTransactionNumber() != number) {
        throw new PostriderException(
            "the transaction ended while the handler ran (hint: do not commit or abort in a handler)");
      }
      return apply;
    } catch (Throwable failure) {
      MongoCollections.preventCommit(session, failure);
      throw failure;
    }
  }

  /** Is {@link Inbox#once} in the session's transaction. */
  public boolean once(ClientSession session, Received cause, String name) {
    MongoCollections.requireTransaction(session);
    String claim = settings.followUp(cause, name);
    try {
      return add(session, Inbox.WRITTEN, claim);
    } catch (RuntimeException e) {
      throw collections.explain(e);
    }
  }

  private boolean claim(ClientSession session, String identity, Received event) {
    try {
      return add(session, settings.consumer(), identity)
          && (!settings.checksVersion(event) || advance(session, event));
    } catch (RuntimeException e) {
      throw collections.explain(e);
    }
  }

  // Unlike an insert, an upsert of a duplicate does not abort the transaction. The order of the fields in an
  // _id matters.
  private boolean add(ClientSession session, String consumer, String identity) {
    var id = new Document("consumer", consumer).append("event", identity);
    return collections.get(claims)
        .updateOne(session, new Document("_id", id), KEEP_OR_SET_TIME, new UpdateOptions().upsert(true))
        .getUpsertedId() != null;
  }

  private boolean advance(ClientSession session, Received event) {
    long version = event.subjectVersion();
    var id =
        new Document("consumer", settings.consumer()).append("topic", event.topic()).append("key", event.key());
    BsonDocument before = collections.get(versions).findOneAndUpdate(session, new Document("_id", id),
        new Document("$max", new Document("version", version)), new FindOneAndUpdateOptions().upsert(true));
    long last = before == null ? 0 : before.getNumber("version").longValue();
    if (settings.versions() == Inbox.Versions.IN_SEQUENCE && version > last && version - 1 != last) {
      throw Inbox.gap(event);
    }
    return version > last;
  }
}
