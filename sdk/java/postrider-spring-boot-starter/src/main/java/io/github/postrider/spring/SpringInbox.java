package io.github.postrider.spring;

import io.github.postrider.Inbox;
import io.github.postrider.PostriderException;
import io.github.postrider.Received;
import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.locks.LockSupport;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Applies each received event once, in a Spring transaction. It is safe for concurrent use. */
public class SpringInbox {
  // MongoDB's own drivers repeat a transaction for as long.
  private static final Duration RETRY_TIME = Duration.ofMinutes(2);
  private static final Duration FIRST_PAUSE = Duration.ofMillis(5);
  private static final Duration LONGEST_PAUSE = Duration.ofMillis(500);
  // The server aborts a transaction after an election or an ignored failed write. Only the latter recurs.
  private static final int MOST_ABORTS = 3;

  private final PlatformTransactionManager manager;
  private final Storage storage;
  private final Storage.Claimer claimer;

  SpringInbox(PlatformTransactionManager manager, Inbox inbox) {
    this.manager = manager;
    storage = Storage.of(manager);
    claimer = storage.claimer(inbox);
  }

  /** Makes the application's changes for an event. */
  @FunctionalInterface
  public interface Handler<X extends Exception> {
    /** Runs in the transaction that claims the event. */
    void handle(Received event) throws X;
  }

  /**
   * Claims the event and runs the handler, or returns false for a duplicate or stale event.
   *
   * <p>This joins the current transaction, or else begins and commits one. Any exception, checked or not,
   * rolls back the whole transaction, because a savepoint cannot undo changes to JPA entities.
   *
   * <p>On MongoDB, a joined transaction needs the write concern majority. A transaction that this method
   * begins has it, and runs again, with the handler, after a transient error.
   */
  public <X extends Exception> boolean process(Received event, Handler<X> handler) throws X {
    if (!TransactionSynchronizationManager.isActualTransactionActive()) {
      return processAndCommit(event, handler);
    }
    OpenTransaction transaction = OpenTransaction.require(manager);
    try {
      return apply(transaction, event, handler);
    } catch (Throwable failure) {
      transaction.preventCommit();
      throw failure;
    }
  }

  /** Is {@link Inbox#once} in the current transaction, such as a handler's. */
  public boolean once(Received cause, String name) {
    return claimer.once(OpenTransaction.require(manager), cause, name);
  }

  /** Uses a transaction of its own, so that a normal return means that the event is committed. */
  <X extends Exception> boolean processAndCommit(Received event, Handler<X> handler) throws X {
    long start = System.nanoTime();
    int aborts = 0;
    for (long pause = FIRST_PAUSE.toNanos(); ; pause = Math.min(2 * pause, LONGEST_PAUSE.toNanos())) {
      try {
        return attempt(event, handler);
      } catch (RuntimeException failure) {
        if (!storage.isTransient(failure)
            || System.nanoTime() - start > RETRY_TIME.toNanos()
            || Thread.currentThread().isInterrupted()) {
          throw failure;
        }
        if (storage.isAborted(failure) && ++aborts >= MOST_ABORTS) {
          throw new PostriderException(
              "the server aborted the transaction " + aborts + " times (hint: let the exception of a failed write"
                  + " propagate, and finish within transactionLifetimeLimitSeconds)", failure);
        }
        LockSupport.parkNanos(ThreadLocalRandom.current().nextLong(pause));
      }
    }
  }

  private <X extends Exception> boolean attempt(Received event, Handler<X> handler) throws X {
    TransactionStatus status = manager.getTransaction(storage.inboxTransaction());
    boolean applied;
    try {
      applied = apply(OpenTransaction.require(manager), event, handler);
    } catch (Throwable failure) {
      try {
        manager.rollback(status);
      } catch (RuntimeException e) {
        failure.addSuppressed(e);
      }
      throw failure;
    }
    manager.commit(status);
    return applied;
  }

  private <X extends Exception> boolean apply(OpenTransaction transaction, Received event, Handler<X> handler)
      throws X {
    transaction.recordClaim();
    return claimer.process(transaction, event, handler);
  }
}
