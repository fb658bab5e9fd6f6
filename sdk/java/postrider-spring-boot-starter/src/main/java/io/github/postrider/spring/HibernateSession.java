package io.github.postrider.spring;

import jakarta.persistence.EntityManagerFactory;
import java.util.HashSet;
import java.util.Set;
import org.hibernate.Session;
import org.hibernate.SessionEventListener;
import org.hibernate.stat.SessionStatistics;
import org.jspecify.annotations.Nullable;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Watches the Hibernate session of a bulk transaction. An entity that leaves the session before the next flush
 * loses its changes, so a deferred event about it must not commit.
 */
final class HibernateSession {
  private final SessionStatistics statistics;
  private Set<?> unflushed = Set.of();
  private boolean lostEntities;

  private HibernateSession(Session session) {
    statistics = session.getStatistics();
    session.addEventListeners(new FlushListener(this));
  }

  /** Returns the manager's current session, or null unless it uses JPA with Hibernate. */
  static @Nullable HibernateSession of(Object manager) {
    EntityManagerFactory factory = manager instanceof JpaTransactionManager jpa ? jpa.getEntityManagerFactory() : null;
    return factory != null
            && TransactionSynchronizationManager.getResource(factory) instanceof EntityManagerHolder holder
            && holder.getEntityManager().getDelegate() instanceof Session session
        ? new HibernateSession(session)
        : null;
  }

  int entities() {
    return statistics.getEntityCount();
  }

  /** Notes that an event depends on the next flush. Like the flush, this visits each entity once. */
  void expectFlush() {
    if (unflushed.isEmpty()) {
      unflushed = new HashSet<>(statistics.getEntityKeys());
    }
  }

  void requireNoLoss() {
    compare();
    if (lostEntities) {
      throw new IllegalStateException(
          "entities left the JPA session between a write and the next flush, so their changes may be lost"
              + " (hint: call flush() before clear() or detach(), or set postrider.defer-bulk-writes=false)");
    }
  }

  private void compare() {
    lostEntities |= !unflushed.isEmpty() && !statistics.getEntityKeys().containsAll(unflushed);
    unflushed = Set.of();
  }

  private record FlushListener(HibernateSession session) implements SessionEventListener {
    @Override
    public void flushStart() {
      session.compare();
    }

    @Override
    public void partialFlushStart() {
      session.compare();
    }
  }
}
