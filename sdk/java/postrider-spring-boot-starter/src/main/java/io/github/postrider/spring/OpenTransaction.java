package io.github.postrider.spring;

import io.github.postrider.NoTransactionException;
import io.github.postrider.PostriderException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayDeque;
import java.util.Deque;
import javax.sql.DataSource;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.core.PriorityOrdered;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * A transaction of a thread, from its start until its commit or rollback.
 *
 * <p>Spring's own flags cannot replace this class: they stay set during the callbacks that follow a commit.
 */
final class OpenTransaction implements TransactionSynchronization, PriorityOrdered {
  private static final Log LOG = LogFactory.getLog(OpenTransaction.class);
  // The innermost transaction comes first.
  private static final ThreadLocal<Deque<OpenTransaction>> OPEN = ThreadLocal.withInitial(ArrayDeque::new);
  private static final String SHARED =
      "two transaction managers use one connection, so the inner one would end the outer one's transaction"
          + " (hint: use only the JPA manager, which also serves JDBC)";

  private final PlatformTransactionManager manager;
  private final String managerName;
  private final TransactionStatus status;
  private final @Nullable ConnectionHolder holder;
  private final boolean marked;
  private final boolean onMongo;
  private final @Nullable PartialFlush partialFlush;
  private boolean suspended;
  private boolean sharesConnection;
  private boolean wrote;
  private boolean claimed;
  private @Nullable String innerWriter;

  private OpenTransaction(
      PlatformTransactionManager manager, String managerName, TransactionStatus status, RollbackProbe probe,
      boolean partialFlush) {
    onMongo = TransactionManagers.mongoFactory(manager) != null;
    this.manager = manager;
    this.managerName = managerName;
    this.status = status;
    this.partialFlush = partialFlush ? PartialFlush.of(TransactionManagers.target(manager)) : null;
    holder = boundHolder(manager);
    marked = holder != null && !status.isReadOnly() && probe.mark(holder);
  }

  /** Refuses a new transaction that would commit or undo the events or claims of an outer one. */
  static void checkBegin(PlatformTransactionManager manager) {
    for (OpenTransaction outer : OPEN.get()) {
      if ((outer.wrote || outer.claimed) && outer.uses(boundHolder(manager))) {
        throw new IllegalStateException(SHARED);
      }
    }
  }

  static void track(
      PlatformTransactionManager manager, String managerName, TransactionStatus status, RollbackProbe probe,
      boolean partialFlush) {
    var transaction = new OpenTransaction(manager, managerName, status, probe, partialFlush);
    for (OpenTransaction outer : OPEN.get()) {
      if (outer.uses(transaction.holder)) {
        outer.sharesConnection = true;
        transaction.sharesConnection = true;
      }
    }
    TransactionSynchronizationManager.registerSynchronization(transaction);
    OPEN.get().push(transaction);
  }

  /** Runs after all of the application's callbacks, and stops a commit that would be incomplete. */
  static void checkCommit(DefaultTransactionStatus status) {
    OpenTransaction current = OPEN.get().peek();
    if (current == null || !current.status.equals(status) || !(current.wrote || current.claimed)) {
      return;
    }
    if (current.onMongo) {
      // MongoDB itself refuses to commit a transaction that it has aborted.
      if (status.isGlobalRollbackOnly()) {
        throw new PostriderException(
            "the transaction failed in a callback before its commit (hint: let exceptions propagate)");
      }
      return;
    }
    try {
      if (status.isGlobalRollbackOnly()) {
        // If a callback set this flag, Spring's JDBC manager commits and then reports a rollback.
        current.connection().rollback();
      } else if (current.marked || current.claimed) {
        RollbackProbe.check(current.connection(), current.marked);
      }
    } catch (SQLException e) {
      // Spring would not roll back after a TransactionException.
      throw SqlErrors.translate(
          "the transaction failed or ended before its commit (hint: let database errors such as deadlocks"
              + " propagate, and run no DDL in a MySQL transaction)", e);
    }
  }

  /** Returns the current transaction, which must be able to write to the database of {@code expected}. */
  static OpenTransaction require(PlatformTransactionManager expected) {
    if (!TransactionSynchronizationManager.isActualTransactionActive() && !completing(expected)) {
      throw new NoTransactionException(
          "no transaction is open on this thread (hint: call a @Transactional method from another bean;"
              + " R2DBC transactions are not supported)");
    }
    OpenTransaction current = OPEN.get().peek();
    if (current == null || current.suspended) {
      throw new NoTransactionException(
          "the transaction has already ended, or its manager is not a Spring bean"
              + " (hint: replace @TransactionalEventListener with @EventListener or @OutboxEvent)");
    }
    if (!TransactionManagers.shareDatabase(current.manager, expected)) {
      throw new NoTransactionException(
          "the transaction of \"" + current.managerName + "\" is on another "
              + (TransactionManagers.mongoFactory(expected) == null ? "DataSource" : "MongoDatabaseFactory")
              + " (hint: name the right manager in @Transactional, in postrider.transaction-manager or in"
              + " Postrider.using)");
    }
    if (current.status.isReadOnly()) {
      throw new NoTransactionException(
          "the transaction is read-only (hint: remove readOnly from the @Transactional that begins it)");
    }
    if (current.sharesConnection) {
      throw new NoTransactionException(SHARED);
    }
    return current;
  }

  void recordWrite() {
    wrote = true;
  }

  void recordClaim() {
    claimed = true;
  }

  /** Returns the transaction's own connection. It never takes a new one from the pool. */
  Connection connection() {
    if (holder != null) {
      return holder.getConnection();
    }
    throw new NoTransactionException(
        "\"" + managerName + "\" does not expose its JDBC connection (hint: configure a JpaVendorAdapter)");
  }

  /** Sends the ORM's delayed statements, so that their rows are locked before an event draws its id. */
  void flushEntities() {
    if (manager instanceof DataSourceTransactionManager) {
      UnsavedEntities.refuse(managerName);
      return;
    }
    if (insideHibernate()) {
      throw new IllegalStateException(
          "an entity callback cannot write an event, because Hibernate cannot flush there"
              + " (hint: write it in the service method)");
    }
    if (partialFlush == null || !partialFlush.attempt()) {
      status.flush();
    }
  }

  /** Makes the commit fail even if the caller catches the exception, as a failed inner method does. */
  void preventCommit() {
    var joining = new DefaultTransactionDefinition(TransactionDefinition.PROPAGATION_MANDATORY);
    manager.rollback(manager.getTransaction(joining));
  }

  private boolean uses(@Nullable ConnectionHolder other) {
    return holder != null && holder.equals(other);
  }

  private static @Nullable ConnectionHolder boundHolder(PlatformTransactionManager manager) {
    DataSource source = TransactionManagers.dataSource(manager);
    if (source == null) {
      return null; // An application on MongoDB may lack the class ConnectionHolder.
    }
    return TransactionSynchronizationManager.getResource(source) instanceof ConnectionHolder bound ? bound : null;
  }

  // Spring clears its flags when an inner transaction ends during the completion callbacks of an outer one.
  private static boolean completing(PlatformTransactionManager manager) {
    Object key = TransactionManagers.resourceKey(manager);
    return key != null
        && TransactionSynchronizationManager.hasResource(key)
        && !TransactionSynchronizationManager.isSynchronizationActive();
  }

  // A flush inside a flush would repeat statements, and JPA has no way to ask whether one is running.
  private static boolean insideHibernate() {
    return StackWalker.getInstance()
        .walk(frames -> frames.anyMatch(frame -> frame.getClassName().startsWith("org.hibernate.event.")));
  }

  @Override
  public int getOrder() {
    return HIGHEST_PRECEDENCE;
  }

  @Override
  public void suspend() {
    suspended = true;
  }

  @Override
  public void resume() {
    suspended = false;
  }

  @Override
  public void afterCommit() {
    OPEN.get().remove(this);
    for (OpenTransaction outer : OPEN.get()) {
      boolean hasDatabase = outer.holder != null || outer.onMongo;
      if (wrote && hasDatabase && !outer.status.isReadOnly() && !outer.manager.equals(manager)) {
        outer.innerWriter = managerName;
      }
    }
  }

  @Override
  public void afterCompletion(int outcome) {
    OPEN.get().remove(this);
    // Such a write is not refused, because it is correct if it describes the inner transaction's changes.
    if (outcome != STATUS_COMMITTED && innerWriter != null) {
      LOG.error(
          "the transaction of \"" + managerName + "\" failed, but the events that \"" + innerWriter
              + "\" committed inside it will be published (hint: write each event to the outbox of the"
              + " database that it describes; see Postrider.using)");
    }
  }
}
