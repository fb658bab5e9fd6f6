package io.github.postrider.spring;

import io.github.postrider.Outbox;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.UUID;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.util.ClassUtils;

/**
 * The events of one transaction that wait for a flush.
 *
 * <p>An event must draw its id after its entity's row is locked, and JPA locks the row when it flushes. A flush
 * checks every loaded entity, so one for each write makes a bulk transaction quadratic. Such a transaction
 * collects its events, and inserts them in order after one flush. Its locks last until the commit, so a later
 * insert keeps the order of each key.
 */
final class DeferredWrites {
  static final int IMMEDIATE_WRITES = 20;
  static final int SMALL_SESSION = 100;
  static final int MAX_BYTES = 8 << 20;

  private static final int BYTES_PER_EVENT = 400;
  private static final boolean HAS_HIBERNATE =
      Stream.of("org.hibernate.Session", "org.springframework.orm.jpa.JpaTransactionManager")
          .allMatch(name -> ClassUtils.isPresent(name, DeferredWrites.class.getClassLoader()));

  private final PlatformTransactionManager manager;
  private final List<Outbox.Prepared> waiting = new ArrayList<>();
  private @Nullable HibernateSession session;
  private boolean enabled;
  private long writes;
  private long bytes;

  DeferredWrites(PlatformTransactionManager manager, boolean enabled) {
    this.manager = manager;
    this.enabled = enabled && HAS_HIBERNATE;
  }

  /** Counts a write, and reports whether it should wait. The payload is the object to serialize, if any. */
  boolean accepts(@Nullable Object payload) {
    if (!enabled || ++writes <= IMMEDIATE_WRITES) {
      return false;
    }
    if (session == null) {
      session = HibernateSession.of(TransactionManagers.target(manager));
    }
    return session != null && session.entities() > SMALL_SESSION && bytes < MAX_BYTES
        && !EntityReferences.possibleIn(payload);
  }

  List<UUID> add(Outbox.Prepared events) {
    Objects.requireNonNull(session).expectFlush();
    List<UUID> ids = events.ids();
    waiting.add(events);
    bytes += events.bytes() + (long) ids.size() * BYTES_PER_EVENT;
    return ids;
  }

  boolean isEmpty() {
    return waiting.isEmpty();
  }

  void disable() {
    enabled = false;
  }

  /** Inserts the waiting events. The session must have been flushed. */
  void insert(Connection connection) {
    if (session != null) {
      session.requireNoLoss();
    }
    try {
      for (Outbox.Prepared events : waiting) {
        events.write(connection);
      }
    } catch (SQLException e) {
      throw SqlErrors.translate("write to the outbox", e);
    }
    waiting.clear();
    bytes = 0;
  }
}
