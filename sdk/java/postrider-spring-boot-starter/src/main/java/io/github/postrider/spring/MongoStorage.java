package io.github.postrider.spring;

import com.mongodb.MongoException;
import com.mongodb.client.ClientSession;
import com.mongodb.client.MongoDatabase;
import io.github.postrider.Event;
import io.github.postrider.Inbox;
import io.github.postrider.MongoInbox;
import io.github.postrider.MongoOutbox;
import io.github.postrider.MongoTesting;
import io.github.postrider.Names;
import io.github.postrider.NoTransactionException;
import io.github.postrider.Outbox;
import io.github.postrider.Received;
import java.lang.reflect.Method;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import java.util.function.Predicate;
import org.jspecify.annotations.Nullable;
import org.springframework.data.mongodb.MongoDatabaseFactory;
import org.springframework.data.mongodb.MongoDatabaseUtils;
import org.springframework.data.mongodb.MongoTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.interceptor.DefaultTransactionAttribute;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ReflectionUtils;

/** Writes and claims in the session of a {@link MongoTransactionManager}. */
final class MongoStorage implements Storage {
  private static final int NO_SUCH_TRANSACTION = 251;

  private final MongoDatabaseFactory factory;

  MongoStorage(Object factory) {
    this.factory = (MongoDatabaseFactory) factory;
  }

  static @Nullable Object factoryOf(Object manager) {
    return manager instanceof MongoTransactionManager mongo ? mongo.getResourceFactory() : null;
  }

  @Override
  public Writer writer(Outbox outbox) {
    Function<ClientSession, MongoOutbox> outboxes = perDatabase(database -> new MongoOutbox(database, outbox));
    return (transaction, events) -> {
      ClientSession session = session();
      try {
        return outboxes.apply(session).write(session, events.get());
      } catch (MongoException e) {
        throw translate(e);
      }
    };
  }

  @Override
  public Claimer claimer(Inbox inbox) {
    Function<ClientSession, MongoInbox> inboxes = perDatabase(database -> new MongoInbox(database, inbox));
    return new Claimer() {
      @Override
      public boolean once(OpenTransaction transaction, Received cause, String name) {
        ClientSession session = session();
        try {
          return inboxes.apply(session).once(session, cause, name);
        } catch (MongoException e) {
          throw translate(e);
        }
      }

      @Override
      public <X extends Exception> boolean process(
          OpenTransaction transaction, Received event, SpringInbox.Handler<X> handler) throws X {
        ClientSession session = session();
        try {
          return inboxes.apply(session).<X>process(session, event, (_, claimed) -> handler.handle(claimed));
        } catch (MongoException e) {
          throw translate(e);
        }
      }
    };
  }

  @Override
  public Callable<List<Event>> reader(Names names) {
    return () -> MongoTesting.written(MongoDatabaseUtils.getDatabase(factory), names);
  }

  @Override
  public TransactionDefinition inboxTransaction() {
    var definition = new DefaultTransactionAttribute(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
    definition.setLabels(List.of("mongo:writeConcern=MAJORITY", "mongo:readPreference=primary"));
    return definition;
  }

  @Override
  public boolean isTransient(RuntimeException failure) {
    return hasCause(failure, e -> e.hasErrorLabel(MongoException.TRANSIENT_TRANSACTION_ERROR_LABEL));
  }

  @Override
  public boolean isAborted(RuntimeException failure) {
    return hasCause(failure, e -> e.getCode() == NO_SUCH_TRANSACTION);
  }

  private static boolean hasCause(Throwable failure, Predicate<MongoException> wanted) {
    for (Throwable cause = failure; cause != null; cause = cause.getCause()) {
      if (cause instanceof MongoException e && wanted.test(e)) {
        return true;
      }
    }
    return false;
  }

  // A factory may choose the client and the database anew for each call, such as by tenant.
  private <T> Function<ClientSession, T> perDatabase(Function<MongoDatabase, T> create) {
    Map<List<Object>, T> created = new ConcurrentHashMap<>();
    return session -> {
      MongoDatabase database = factory.getMongoDatabase();
      List<Object> key = List.of(session.getOriginator(), database.getName());
      return created.computeIfAbsent(key, _ -> create.apply(database));
    };
  }

  // Spring Data has no public way to the session of the current transaction.
  private ClientSession session() {
    Object holder = TransactionSynchronizationManager.getResource(factory);
    Method getter = holder == null ? null : ReflectionUtils.findMethod(holder.getClass(), "getSession");
    if (getter != null) {
      ReflectionUtils.makeAccessible(getter);
      if (ReflectionUtils.invokeMethod(getter, holder) instanceof ClientSession session) {
        return session;
      }
    }
    throw new NoTransactionException(
        "the MongoTransactionManager has no session on this thread (hint: call a @Transactional method)");
  }

  private RuntimeException translate(MongoException e) {
    return Objects.requireNonNullElse(factory.getExceptionTranslator().translateExceptionIfPossible(e), e);
  }
}
