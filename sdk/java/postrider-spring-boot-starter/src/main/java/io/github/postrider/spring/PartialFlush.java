package io.github.postrider.spring;

import io.github.postrider.spring.EntityFields.Change;
import jakarta.persistence.EntityManagerFactory;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.ActionQueue;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.event.service.spi.EventListenerGroup;
import org.hibernate.event.spi.EventSource;
import org.hibernate.event.spi.EventType;
import org.hibernate.event.spi.FlushEntityEvent;
import org.hibernate.event.spi.FlushEntityEventListener;
import org.hibernate.internal.EmptyInterceptor;
import org.hibernate.persister.entity.EntityPersister;
import org.jspecify.annotations.Nullable;
import org.springframework.dao.support.DataAccessUtils;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Sends the statements of a flush in a bulk transaction, without Hibernate's costly work on unchanged entities.
 *
 * <p>Neither the changes nor the event can wait for a later flush: the application may clear the session or roll
 * back to a savepoint, and the starter learns of neither in time.
 */
final class PartialFlush {
  static final int FULL_FLUSHES = 20;
  static final int SMALL_SESSION = 100;

  private record Loaded(Object entity, EntityEntry entry, EntityFields fields) {
    Change compare(EventSource session) {
      return fields.compare(entity, entry, session);
    }
  }

  private final JpaTransactionManager manager;
  private final Map<EntityPersister, EntityFields> fieldsByType = new HashMap<>();
  private Object[] knownEntries = {};
  private Loaded[] loaded = {};
  private long attempts;

  private PartialFlush(JpaTransactionManager manager) {
    this.manager = manager;
  }

  /** Returns an instance for one transaction, or null unless the manager uses JPA. */
  static @Nullable PartialFlush of(Object manager) {
    return manager instanceof JpaTransactionManager jpa ? new PartialFlush(jpa) : null;
  }

  /** Reports whether all changes are sent. Otherwise the caller must flush the session. */
  boolean attempt() {
    EntityManagerFactory factory = manager.getEntityManagerFactory();
    if (++attempts > FULL_FLUSHES
        && factory != null
        && TransactionSynchronizationManager.getResource(factory) instanceof EntityManagerHolder holder
        && holder.getEntityManager().getDelegate() instanceof EventSource session
        && suits(session)) {
      try {
        return flush(session);
      } catch (RuntimeException e) {
        throw DataAccessUtils.translateIfNecessary(session.getExceptionConverter().convert(e), manager.getJpaDialect());
      }
    }
    return false;
  }

  // An application's interceptor or flush listener expects to see every flush.
  private static boolean suits(EventSource session) {
    return session.getPersistenceContextInternal().getNumberOfManagedEntities() > SMALL_SESSION
        && session.getInterceptor() instanceof EmptyInterceptor
        && listeners(session, EventType.FLUSH).count() == 1
        && listeners(session, EventType.FLUSH_ENTITY).count() == 1;
  }

  private boolean flush(EventSource session) {
    List<Loaded> changed = new ArrayList<>();
    for (Loaded one : loaded(session)) {
      Change change = one.compare(session);
      if (change == Change.OTHER) {
        return false;
      } else if (change == Change.VALUES) {
        changed.add(one);
      }
    }
    changed.forEach(one -> scheduleUpdate(session, new FlushEntityEvent(session, one.entity(), one.entry())));
    execute(session);
    // A callback that orm.xml declares may have changed a collection.
    return changed.stream().noneMatch(one -> one.compare(session) == Change.OTHER);
  }

  private Loaded[] loaded(EventSource session) {
    // Hibernate returns the same array until an entity joins or leaves the session.
    Map.Entry<Object, EntityEntry>[] entries = session.getPersistenceContextInternal().reentrantSafeEntityEntries();
    if (entries != knownEntries) {
      loaded = new Loaded[entries.length];
      for (int i = 0; i < entries.length; i++) {
        EntityEntry entry = entries[i].getValue();
        EntityFields fields = fieldsByType.computeIfAbsent(entry.getPersister(), EntityFields::new);
        loaded[i] = new Loaded(entries[i].getKey(), entry, fields);
      }
      knownEntries = entries;
    }
    return loaded;
  }

  private static void scheduleUpdate(EventSource session, FlushEntityEvent event) {
    for (Object value : event.getEntityEntry().getLoadedState()) {
      if (value instanceof PersistentCollection<?> collection) {
        // Without this reset, Hibernate takes a collection that it has seen before for a shared one.
        session.getPersistenceContextInternal().getCollectionEntry(collection).preFlush(collection);
      }
    }
    listeners(session, EventType.FLUSH_ENTITY).fireEventOnEachListener(event, FlushEntityEventListener::onFlushEntity);
  }

  private static void execute(EventSource session) {
    PersistenceContext context = session.getPersistenceContextInternal();
    ActionQueue actions = session.getActionQueue();
    actions.sortActions();
    session.getJdbcCoordinator().flushBeginning();
    context.setFlushing(true);
    try {
      actions.prepareActions();
      actions.executeActions();
    } finally {
      context.setFlushing(false);
      session.getJdbcCoordinator().flushEnding();
    }
    context.getBatchFetchQueue().clear(); // Its subselects may now match other rows.
  }

  private static <T> EventListenerGroup<T> listeners(EventSource session, EventType<T> type) {
    return session.getFactory().getEventEngine().getListenerRegistry().getEventListenerGroup(type);
  }
}
