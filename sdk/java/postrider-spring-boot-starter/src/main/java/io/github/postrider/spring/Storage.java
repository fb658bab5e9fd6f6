package io.github.postrider.spring;

import io.github.postrider.Event;
import io.github.postrider.Inbox;
import io.github.postrider.Names;
import io.github.postrider.Outbox;
import io.github.postrider.Received;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.function.Supplier;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;

/**
 * What differs between JDBC and MongoDB. An application may have the libraries of only one, so each
 * implementation is loaded only for its kind of transaction manager.
 */
interface Storage {
  static Storage of(PlatformTransactionManager manager) {
    Object factory = TransactionManagers.mongoFactory(manager);
    return factory == null ? new JdbcStorage(manager) : new MongoStorage(factory);
  }

  Writer writer(Outbox outbox);

  Claimer claimer(Inbox inbox);

  /** Reads the outbox for a test, in the current transaction if there is one. */
  Callable<List<Event>> reader(Names names);

  /** Describes the transaction that an inbox begins for itself. */
  TransactionDefinition inboxTransaction();

  /** Reports whether the inbox repeats its own transaction after this failure. */
  boolean isTransient(RuntimeException failure);

  /** Reports whether a transient failure says only that the server had aborted the transaction earlier. */
  default boolean isAborted(RuntimeException failure) {
    return false;
  }

  /** Inserts events. It asks for them only after an ORM's delayed changes are sent. */
  interface Writer {
    List<UUID> write(OpenTransaction transaction, Supplier<List<Event>> events);
  }

  /** Claims an event and runs the handler, or returns false for a duplicate or stale event. */
  interface Claimer {
    <X extends Exception> boolean process(
        OpenTransaction transaction, Received event, SpringInbox.Handler<X> handler) throws X;

    boolean once(OpenTransaction transaction, Received cause, String name);
  }
}
