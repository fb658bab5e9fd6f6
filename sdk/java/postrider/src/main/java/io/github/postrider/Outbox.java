package io.github.postrider;

import static java.util.Objects.requireNonNull;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;

/**
 * Writes events in the application's transaction. It holds no connection, and threads can share it.
 *
 * <p>Lock the key's row when you read it, and write the events last. Concurrent writers of one key then take
 * turns.
 */
public final class Outbox {
  private final Names names;
  private final EventRules rules;
  private final Consumer<Map<String, String>> trace;
  private final Map<SqlDialect, Insert> inserts = new ConcurrentHashMap<>();

  /** Creates a writer with the default names and limits. */
  public Outbox() {
    this(builder());
  }

  private Outbox(Builder builder) {
    names = builder.names;
    rules = new EventRules(builder.maxPayload, builder.maxHeaders);
    trace = builder.trace;
    SchemaChoice.OF_PROCESS.noteWriter(names);
  }

  public static Builder builder() {
    return new Builder();
  }

  public Names names() {
    return names;
  }

  /** Writes one event and returns its id. See {@link #write(Connection, List)}. */
  public UUID write(Connection connection, Event event) throws SQLException {
    return write(connection, List.of(event)).getFirst();
  }

  /**
   * Inserts the events, in order, in the connection's transaction, and returns their ids.
   *
   * @throws NoTransactionException if the connection is in auto-commit mode or is read-only
   * @throws ValidationException if any event breaks a rule; nothing is written
   * @throws SQLException if the database fails; roll back
   */
  public List<UUID> write(Connection connection, List<Event> events) throws SQLException {
    Transactions.requireWritable(connection);
    Insert insert = inserts.computeIfAbsent(SqlDialect.of(connection), dialect -> new Insert(dialect, names));
    List<Insert.Row> rows = rows(events);
    insert.run(connection, rows);
    return ids(rows);
  }

  /** Validates the events, and gives them their ids and the current trace. */
  List<Insert.Row> rows(List<Event> events) {
    Map<String, String> currentTrace = currentTrace();
    List<Insert.Row> rows = new ArrayList<>(events.size());
    for (Event event : events) {
      rules.check(rows.size(), event);
      UUID id = Objects.requireNonNullElseGet(event.id(), EventIds::next);
      Map<String, String> headers = rules.withTrace(event.headers(), currentTrace);
      rows.add(new Insert.Row(id, event, headers.isEmpty() ? null : Json.write(headers)));
    }
    Recording.note(events);
    return rows;
  }

  static List<UUID> ids(List<Insert.Row> rows) {
    List<UUID> ids = new ArrayList<>(rows.size());
    rows.forEach(row -> ids.add(row.id()));
    return ids;
  }

  private Map<String, String> currentTrace() {
    Map<String, String> headers = new HashMap<>();
    try {
      trace.accept(headers);
    } catch (RuntimeException e) {
      headers.clear(); // A trace never fails a business transaction.
    }
    return headers;
  }

  /** Configures an {@link Outbox}. */
  public static final class Builder {
    private Names names = Names.DEFAULT;
    private int maxPayload = 1 << 20;
    private int maxHeaders = 32 << 10;
    private Consumer<Map<String, String>> trace = headers -> {};

    private Builder() {}

    public Builder names(Names names) {
      this.names = requireNonNull(names, "names is null");
      return this;
    }

    /** Limits each payload. The default is 1 MiB. */
    public Builder maxPayload(int bytes) {
      maxPayload = bytes;
      return this;
    }

    /** Limits the names and values of each event's headers. The default is 32 KiB. */
    public Builder maxHeaders(int bytes) {
      maxHeaders = bytes;
      return this;
    }

    /** Sets a function that puts the current {@code traceparent} and {@code tracestate} into a map. */
    public Builder trace(Consumer<Map<String, String>> trace) {
      this.trace = requireNonNull(trace, "trace is null");
      return this;
    }

    public Outbox build() {
      return new Outbox(this);
    }
  }
}
