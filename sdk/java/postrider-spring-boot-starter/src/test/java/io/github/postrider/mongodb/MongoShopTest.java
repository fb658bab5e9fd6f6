package io.github.postrider.mongodb;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_NOT_SUPPORTED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRES_NEW;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_SUPPORTS;

import com.mongodb.client.ClientSession;
import com.mongodb.client.MongoClient;
import io.github.postrider.Event;
import io.github.postrider.MongoOutbox;
import io.github.postrider.MongoTesting;
import io.github.postrider.Names;
import io.github.postrider.NoTransactionException;
import io.github.postrider.Received;
import io.github.postrider.Testing;
import io.github.postrider.ValidationException;
import io.github.postrider.WrittenEvents;
import io.github.postrider.spring.OutboxEvent;
import io.github.postrider.spring.Postrider;
import io.github.postrider.spring.PostriderAutoConfiguration;
import io.github.postrider.spring.SpringInbox;
import io.github.postrider.spring.SpringOutbox;
import io.github.postrider.spring.TestOutbox;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import org.bson.Document;
import org.bson.types.Decimal128;
import org.bson.types.ObjectId;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.dao.DataAccessException;
import org.springframework.data.mongodb.MongoTransactionManager;
import org.springframework.data.mongodb.core.MongoTemplate;
import org.springframework.data.mongodb.core.SimpleMongoClientDatabaseFactory;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.ClassUtils;

class MongoShopTest {
  private static final ConfigurableApplicationContext SHOP = MongoShop.application().sources(Service.class).run();
  private static final Event ORDER = Event.builder("orders").key(17).payload("{}").build();
  private static final Event INVALID = Event.builder("").payload("{}").build();

  private final MongoTemplate mongo = SHOP.getBean(MongoTemplate.class);
  private final Service service = SHOP.getBean(Service.class);
  private final SpringOutbox outbox = SHOP.getBean(SpringOutbox.class);
  private final SpringInbox inbox = SHOP.getBean(Postrider.class).inbox("billing");
  private final Received received = Testing.received(ORDER);

  @OutboxEvent(topic = "orders", key = "id")
  public record Paid(int id) {}

  static class Service {
    @Transactional
    public void required(Runnable work) {
      work.run();
    }

    @Transactional(readOnly = true)
    public void readOnly(Runnable work) {
      work.run();
    }

    @Transactional(label = "mongo:writeConcern=MAJORITY")
    public void withMajority(Runnable work) {
      work.run();
    }
  }

  @BeforeEach
  void clear() {
    change(); // This creates the collection.
    for (String name : List.of("outbox", "inbox", "changes")) {
      mongo.getCollection(name).deleteMany(new Document());
    }
  }

  @AfterAll
  static void stop() {
    SHOP.close();
  }

  @Test
  void takesTheTypesOfTheDriver() {
    var id = new ObjectId();
    String total = "12345678901234567890.50";
    TestOutbox events = TestOutbox.watch(outbox);
    new TransactionTemplate(SHOP.getBean(MongoTransactionManager.class)).executeWithoutResult(_ ->
        outbox.write("orders", id, "paid", new Document("id", id).append("total", Decimal128.parse(total))));
    assertThat(events.assertWritten("orders", id.toHexString(), "paid").text())
        .isEqualTo("{\"id\":\"%s\",\"total\":%s}", id, total);
  }

  @Test
  void aTestSeesItsUncommittedEvents() {
    TestOutbox events = TestOutbox.watch(outbox);
    SHOP.getBean(TransactionTemplate.class).executeWithoutResult(status -> {
      outbox.write(ORDER);
      events.assertWritten("orders");
      status.setRollbackOnly();
    });
    try (ClientSession session = SHOP.getBean(MongoClient.class).startSession()) {
      WrittenEvents own = MongoTesting.watch(mongo.getDb(), session, Names.DEFAULT);
      session.startTransaction();
      new MongoOutbox(mongo.getDb()).write(session, ORDER);
      own.assertWritten("orders");
    }
    events.assertNotWritten("orders");
  }

  @Test
  void eventsCommitOrRollBackWithTheirChangeAndNeedNoJdbc() {
    assertThat(ClassUtils.isPresent("org.springframework.jdbc.core.JdbcTemplate", null)).isFalse();
    Runnable work = () -> {
      change();
      outbox.write("orders", 17, "order.paid", new Paid(17));
      SHOP.publishEvent(new Paid(18));
    };
    assertThatThrownBy(() -> service.required(() -> {
      work.run();
      throw new ArithmeticException();
    })).isInstanceOf(ArithmeticException.class);
    assertCounts(0, 0, 0);
    service.required(work);
    assertThat(MongoTesting.written(mongo.getDb(), Names.DEFAULT))
        .map(event -> event.key() + " " + event.type() + " " + event.text())
        .containsExactly("17 order.paid {\"id\":17}", "18 Paid {\"id\":18}");
  }

  @Test
  void onlyAnOpenWritableTransactionIsAccepted() {
    Runnable refused =
        () -> assertThatThrownBy(() -> outbox.write(ORDER)).isInstanceOf(NoTransactionException.class);
    refused.run();
    service.readOnly(refused);
    with(PROPAGATION_SUPPORTS, refused);
    service.required(() -> with(PROPAGATION_NOT_SUPPORTED, refused));
    List<Throwable> late = new ArrayList<>();
    service.required(() ->
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
      @Override
      public void afterCommit() {
        late.add(catchThrowable(() -> outbox.write(ORDER)));
      }

      @Override
      public void afterCompletion(int status) {
        late.add(catchThrowable(() -> outbox.write(ORDER)));
      }
    }));
    assertThat(late).hasSize(2).allMatch(NoTransactionException.class::isInstance);
    assertCounts(0, 0, 0);
  }

  @Test
  void anInnerTransactionHasItsOwnEvents() {
    assertThatThrownBy(() -> service.required(() -> {
      outbox.write(ORDER);
      with(PROPAGATION_REQUIRES_NEW, () -> outbox.write(ORDER.toBuilder().key("inner").build()));
      outbox.write(ORDER);
      throw new ArithmeticException();
    })).isInstanceOf(ArithmeticException.class);
    assertThat(MongoTesting.written(mongo.getDb(), Names.DEFAULT)).map(Event::key).containsExactly("inner");
  }

  @Test
  void aCaughtFailurePreventsTheCommit() {
    Runnable caught =
        () -> assertThatThrownBy(() -> outbox.write(INVALID)).isInstanceOf(ValidationException.class);
    assertThatThrownBy(() -> service.required(() -> {
      change();
      caught.run();
    })).isInstanceOf(UnexpectedRollbackException.class);
    assertThatThrownBy(() -> service.required(() -> {
      change();
      TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
        @Override
        public void beforeCommit(boolean readOnly) {
          caught.run();
        }
      });
    })).hasMessageContaining("before its commit");
    assertCounts(0, 0, 0);
  }

  @Test
  void aWriteAfterACaughtDatabaseErrorFails() {
    assertThatThrownBy(() -> service.required(() -> {
      mongo.insert(new Document("_id", 1), "changes");
      assertThatThrownBy(() -> mongo.insert(new Document("_id", 1), "changes"))
          .isInstanceOf(DataAccessException.class);
      outbox.write(ORDER);
    })).isInstanceOf(DataAccessException.class);
    assertCounts(0, 0, 0);
  }

  @Test
  void theTransactionOfAnotherDatabaseIsRefused() {
    try (var context = new AnnotationConfigApplicationContext()) {
      context.register(PostriderAutoConfiguration.class);
      var other = new SimpleMongoClientDatabaseFactory(SHOP.getBean(MongoClient.class), "unmigrated");
      context.registerBean("other", MongoTransactionManager.class, () -> new MongoTransactionManager(other));
      context.refresh();
      var transaction = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
      assertThatThrownBy(() -> transaction.executeWithoutResult(_ -> outbox.write(ORDER)))
          .hasMessageContaining("\"other\" is on another MongoDatabaseFactory");
      assertThatThrownBy(() ->
          transaction.executeWithoutResult(_ -> context.getBean(SpringOutbox.class).write(ORDER)))
          .hasMessageContaining("postrider migrate up");
    }
    assertCounts(0, 0, 0);
  }

  @Test
  void aMissingTransactionManagerIsNamed() {
    try (var context = new AnnotationConfigApplicationContext(PostriderAutoConfiguration.class)) {
      assertThatThrownBy(() -> context.getBean(SpringOutbox.class))
          .hasMessageContaining("declare a MongoTransactionManager bean");
    }
  }

  @Test
  void aFailedHandlerLeavesNoClaim() {
    SpringInbox.Handler<IOException> failing = event -> {
      change();
      throw new IOException();
    };
    assertThatThrownBy(() -> inbox.process(received, failing)).isInstanceOf(IOException.class);
    assertThatThrownBy(() -> service.withMajority(
            () -> assertThatThrownBy(() -> inbox.process(received, failing)).isInstanceOf(IOException.class)))
        .isInstanceOf(UnexpectedRollbackException.class);
    assertCounts(0, 0, 0);
  }

  @Test
  void theInboxJoinsOnlyATransactionThatCommitsWithAMajority() {
    Runnable process = () -> inbox.process(received, event -> change());
    assertThatThrownBy(() -> service.required(process)).hasMessageContaining("majority");
    service.withMajority(process);
    service.withMajority(process);
    assertCounts(1, 0, 1);
  }

  @Test
  void theInboxRepeatsItsTransactionAfterATransientError() {
    var attempts = new AtomicInteger();
    assertThat(inbox.process(received, event -> {
      mongo.insert(new Document("_id", 1), "changes");
      // The server aborts the transaction. The first attempt learns it from a write, and the second from
      // the commit.
      if (attempts.incrementAndGet() < 3) {
        assertThatThrownBy(() -> mongo.insert(new Document("_id", 1), "changes"))
            .isInstanceOf(DataAccessException.class);
      }
      if (attempts.get() != 2) {
        outbox.write(ORDER);
      }
    })).isTrue();
    assertThat(attempts).hasValue(3);
    assertCounts(1, 1, 1);
  }

  @Test
  void aHandlerThatKeepsIgnoringAFailedWriteFailsSoon() {
    Runnable insert = () -> mongo.insert(new Document("_id", 1), "changes");
    insert.run();
    for (boolean writesOn : List.of(false, true)) {
      var runs = new AtomicInteger();
      assertThatThrownBy(() -> inbox.process(received, event -> {
        assertThat(runs.incrementAndGet()).isLessThanOrEqualTo(3);
        assertThatThrownBy(insert::run).isInstanceOf(DataAccessException.class);
        if (writesOn) {
          change();
        }
      })).hasMessageContaining("failed write");
      assertThat(runs).hasValue(3);
      assertCounts(1, 0, 0);
    }
  }

  @Test
  void racingConsumersApplyAnEventOnce() throws Exception {
    var threads = Executors.newFixedThreadPool(4);
    Callable<Boolean> process = () -> inbox.process(received, event -> change());
    List<Boolean> applied = new ArrayList<>();
    for (var result : threads.invokeAll(List.of(process, process, process, process))) {
      applied.add(result.get());
    }
    threads.shutdown();
    assertThat(applied).containsExactlyInAnyOrder(true, false, false, false);
    assertCounts(1, 0, 1);
  }

  private void with(int propagation, Runnable work) {
    var template = new TransactionTemplate(SHOP.getBean(PlatformTransactionManager.class));
    template.setPropagationBehavior(propagation);
    template.executeWithoutResult(_ -> work.run());
  }

  private void change() {
    mongo.insert(new Document(), "changes");
  }

  private void assertCounts(long changes, long events, long claims) {
    assertThat(Stream.of("changes", "outbox", "inbox").map(name -> mongo.getCollection(name).countDocuments()))
        .containsExactly(changes, events, claims);
  }
}
