package io.github.postrider;

import static java.util.Objects.requireNonNull;

import java.sql.Connection;
import java.sql.SQLException;

/**
 * Applies each event once for a named consumer. The event's id commits together with the handler's changes,
 * so a duplicate is skipped. It holds no connection, and threads can share it.
 */
public final class Inbox {
  /** What to do with subject versions. It matters only if the events of a key can arrive out of order. */
  public enum Versions {
    /** Applies every new event. */
    IGNORE,
    /** Skips an event whose subject version is not above the last applied one. */
    SKIP_STALE,
    /** Also throws {@link GapException} for an event that arrives before the previous version. */
    IN_SEQUENCE
  }

  /** Applies an event on the given connection. It must neither commit nor roll back. */
  @FunctionalInterface
  public interface Handler<X extends Exception> {
    void handle(Connection connection, Received event) throws SQLException, X;
  }

  static final int MAX_IDENTITY = 1024;

  /** The consumer under which {@link #once} records its claims. */
  static final String WRITTEN = "written";

  private static final int MAX_CONSUMER = 255;

  private final String consumer;
  private final Names names;
  private final Versions versions;
  private final boolean idsPerSource;

  /** Creates an inbox with the default settings. Under a new name, a consumer applies each event anew. */
  public Inbox(String consumer) {
    this(builder(consumer));
  }

  private Inbox(Builder builder) {
    ValidationException.check("consumer", Texts.requiredProblem(builder.consumer, MAX_CONSUMER));
    consumer = builder.consumer;
    names = builder.names;
    versions = builder.versions;
    idsPerSource = builder.idsPerSource;
  }

  public static Builder builder(String consumer) {
    return new Builder(consumer);
  }

  /**
   * Calls the handler and returns true, or returns false for a duplicate or stale event. Commit afterwards,
   * and only then acknowledge the message. If the handler throws anything, its changes and the claim are
   * both undone, so the redelivered event is applied.
   *
   * @throws NoTransactionException if the connection is in auto-commit mode or is read-only
   */
  public <X extends Exception> boolean process(Connection connection, Received event, Handler<X> handler)
      throws SQLException, X {
    Transactions.requireWritable(connection);
    try (var savepoint = new Savepoint(connection)) {
      boolean apply = claim(connection, event);
      if (apply) {
        handler.handle(connection, event);
      }
      savepoint.release();
      return apply;
    }
  }

  /**
   * Records the event and reports whether to apply it. A concurrent duplicate waits for this transaction.
   * After any exception, here or later, you must roll back, or the event counts as applied. Prefer {@link
   * #process}, which sees to that.
   */
  public boolean claim(Connection connection, Received event) throws SQLException {
    Transactions.requireWritable(connection);
    var tables = new InboxTables(connection, SqlDialect.of(connection), names, consumer);
    String identity = identity(event);
    if (!checksVersion(event)) {
      return tables.addIdentity(identity);
    }
    // MySQL's INSERT IGNORE would cut a longer value, which would then never be found again.
    checkSubject(event, tables.dialect() == SqlDialect.MYSQL);
    return tables.addIdentity(identity) && advance(tables, event);
  }

  /**
   * Returns true the first time for this event and name, unless the transaction is rolled back. Call it before
   * you write a follow-up event. A rebuild then does not write that event again.
   */
  public boolean once(Connection connection, Received cause, String name) throws SQLException {
    Transactions.requireWritable(connection);
    return new InboxTables(connection, SqlDialect.of(connection), names, WRITTEN).addIdentity(followUp(cause, name));
  }

  /** Returns what {@link #once} claims. */
  String followUp(Received cause, String name) {
    ValidationException.check("name", Texts.requiredProblem(name, MAX_CONSUMER));
    String claim = name + " " + identity(cause);
    ValidationException.check("id", Texts.requiredProblem(claim, MAX_IDENTITY));
    return claim;
  }

  String consumer() {
    return consumer;
  }

  public Names names() {
    return names;
  }

  Versions versions() {
    return versions;
  }

  /** Returns what the inbox stores for the event, or throws {@link ValidationException}. */
  String identity(Received event) {
    String qualified = event.qualifiedId();
    String identity = idsPerSource || qualified.equals(event.headers().get(Webhook.ID)) ? qualified : event.id();
    ValidationException.check("id", Texts.requiredProblem(identity, MAX_IDENTITY));
    return identity;
  }

  boolean checksVersion(Received event) {
    return versions != Versions.IGNORE && event.subjectVersion() != 0;
  }

  /** Throws unless the stored versions can tell the event's subject from all others. */
  static void checkSubject(Received event, boolean limited) {
    // Without a topic, version 5 of order 17 would make version 1 of customer 17 stale.
    if (event.topic().isEmpty()) {
      ValidationException.check("topic", "empty, but versions need it (hint: call Received.withTopic)");
    }
    int maxTopic = limited ? EventRules.MAX_TOPIC : Integer.MAX_VALUE;
    int maxKey = limited ? EventRules.MAX_KEY : Integer.MAX_VALUE;
    ValidationException.check("topic", Texts.problem(event.topic(), maxTopic));
    ValidationException.check("key", Texts.problem(event.key(), maxKey));
  }

  static GapException gap(Received event) {
    long version = event.subjectVersion();
    return new GapException(
        "event " + event.id() + ": version " + version + " came before version " + (version - 1));
  }

  // Another process can move the version between two statements, so an event may be taken for a gap, but
  // never for stale.
  private boolean advance(InboxTables tables, Received event) throws SQLException {
    long version = event.subjectVersion();
    if (version > 1 && tables.moveFromPrevious(event)) {
      return true;
    }
    boolean first = tables.addVersion(event);
    if (!first && !tables.moveFromOlder(event)) {
      return false;
    }
    if (versions == Versions.IN_SEQUENCE && !(first && version == 1)) {
      throw gap(event);
    }
    return true;
  }

  /** Configures an {@link Inbox}. */
  public static final class Builder {
    private final String consumer;
    private Names names = Names.DEFAULT;
    private Versions versions = Versions.IGNORE;
    private boolean idsPerSource;

    private Builder(String consumer) {
      this.consumer = requireNonNull(consumer, "consumer is null");
    }

    public Builder names(Names names) {
      this.names = requireNonNull(names, "names is null");
      return this;
    }

    public Builder versions(Versions versions) {
      this.versions = requireNonNull(versions, "versions is null");
      return this;
    }

    /** Set this for producers other than Postrider, whose ids are unique only within a source. */
    public Builder idsPerSource(boolean idsPerSource) {
      this.idsPerSource = idsPerSource;
      return this;
    }

    public Inbox build() {
      return new Inbox(this);
    }
  }
}
