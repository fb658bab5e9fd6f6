package io.github.postrider.spring;

import io.github.postrider.Inbox;
import io.github.postrider.Outbox;
import io.github.postrider.Received;
import java.sql.SQLException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.DefaultTransactionDefinition;

/** Writes and claims on the connection of a JDBC or JPA transaction. */
final class JdbcStorage implements Storage {
  @Override
  public Writer writer(Outbox outbox) {
    return (transaction, events) -> {
      transaction.flushEntities();
      try {
        return outbox.write(transaction.connection(), events.get());
      } catch (SQLException e) {
        throw SqlErrors.translate("write to the outbox", e);
      }
    };
  }

  @Override
  public Claimer claimer(Inbox inbox) {
    return new Claimer() {
      @Override
      public <X extends Exception> boolean process(
          OpenTransaction transaction, Received event, SpringInbox.Handler<X> handler) throws X {
        try {
          return inbox.<X>process(transaction.connection(), event, (unused, claimed) -> handler.handle(claimed));
        } catch (SQLException e) {
          throw SqlErrors.translate("apply event " + event.id(), e);
        }
      }
    };
  }

  @Override
  public TransactionDefinition inboxTransaction() {
    return new DefaultTransactionDefinition(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
  }

  @Override
  public boolean isTransient(RuntimeException failure) {
    return false; // A concurrent duplicate waits for a lock instead of failing.
  }
}
