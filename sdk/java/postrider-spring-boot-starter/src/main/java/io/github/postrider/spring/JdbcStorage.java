package io.github.postrider.spring;

import io.github.postrider.Event;
import io.github.postrider.Inbox;
import io.github.postrider.Names;
import io.github.postrider.Outbox;
import io.github.postrider.Received;
import io.github.postrider.Testing;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Callable;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.DefaultTransactionDefinition;

/** Writes and claims on the connection of a JDBC or JPA transaction. */
final class JdbcStorage implements Storage {
  private final DataSource source;

  JdbcStorage(PlatformTransactionManager manager) {
    source = Objects.requireNonNull(TransactionManagers.dataSource(manager));
  }

  @Override
  public Writer writer(Outbox outbox) {
    var tables = new H2Tables(source, outbox.names());
    return (transaction, events) -> {
      transaction.flushEntities();
      try {
        return outbox.write(tables.prepare(transaction.connection()), events.get());
      } catch (SQLException e) {
        throw SqlErrors.translate("write to the outbox", e);
      }
    };
  }

  @Override
  public Claimer claimer(Inbox inbox) {
    var tables = new H2Tables(source, inbox.names());
    return new Claimer() {
      @Override
      public boolean once(OpenTransaction transaction, Received cause, String name) {
        try {
          return inbox.once(tables.prepare(transaction.connection()), cause, name);
        } catch (SQLException e) {
          throw SqlErrors.translate("claim " + name, e);
        }
      }

      @Override
      public <X extends Exception> boolean process(
          OpenTransaction transaction, Received event, SpringInbox.Handler<X> handler) throws X {
        try {
          Connection connection = tables.prepare(transaction.connection());
          return inbox.<X>process(connection, event, (_, claimed) -> handler.handle(claimed));
        } catch (SQLException e) {
          throw SqlErrors.translate("apply event " + event.id(), e);
        }
      }
    };
  }

  @Override
  public Callable<List<Event>> reader(Names names) {
    var tables = new H2Tables(source, names);
    return () -> {
      Connection connection = DataSourceUtils.getConnection(source);
      try {
        return Testing.written(tables.prepare(connection), names);
      } finally {
        DataSourceUtils.releaseConnection(connection, source);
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
