package io.github.postrider.spring;

import static io.github.postrider.spring.DeferredWrites.IMMEDIATE_WRITES;
import static io.github.postrider.spring.DeferredWrites.SMALL_SESSION;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.postrider.Event;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.springframework.dao.DataAccessException;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.SharedEntityManagerCreator;

class BulkWriteTest {
  private final Shop shop = Shop.JPA;
  private final String key = UUID.randomUUID().toString();
  private final EntityManager entities =
      SharedEntityManagerCreator.createSharedEntityManager(shop.bean(EntityManagerFactory.class));
  private final List<UUID> ids = new ArrayList<>();

  record Paid(String id, Instant at, List<Object> details) {}

  @AfterEach
  void deleteTheEvents() {
    shop.jdbc().update("DELETE FROM outbox WHERE topic = 'bulk'");
  }

  @Test
  void locksEveryRowInOneFlushAndThenInsertsInOrder() {
    List<Integer> writesAtUpdate = new ArrayList<>();
    List<Integer> rowsAtUpdate = new ArrayList<>();
    inBulk(10 * SMALL_SESSION, orders -> {
      for (Order order : orders) {
        order.afterUpdate = () -> writesAtUpdate.add(ids.size());
        pay(order);
      }
      orders.get(orders.size() - 1).afterUpdate = () -> rowsAtUpdate.add(rows());
    });
    assertThat(writesAtUpdate).hasSize(10 * SMALL_SESSION - 1).containsOnly(ids.size());
    assertThat(rowsAtUpdate).containsExactly(IMMEDIATE_WRITES);
    assertAllWritten();
  }

  @Test
  void anEntityInAPayloadHasItsNewVersion() {
    inBulk(orders -> {
      pay(orders.get(0));
      orders.get(1).state = "paid";
      write(new Paid(key, Instant.EPOCH, List.of(Map.of("order", orders.get(1)))));
    });
    assertAllWritten();
    assertThat(shop.events(key).get(ids.size() - 1).text()).contains("{\"version\":1}");
  }

  @Test
  void aListenerCanWriteBeforeTheCommit() {
    inBulk(orders -> shop.context().publishEvent(new ShopApplication.BeforeCommit(() -> pay(orders.get(0)))));
    assertThat(shop.events(key)).hasSize(IMMEDIATE_WRITES + 1);
  }

  @Test
  void aTestSeesTheWaitingEvents() {
    inBulk(orders -> {
      TestOutbox events = TestOutbox.watch(shop.outbox());
      pay(orders.get(0));
      events.assertWritten("bulk", key, "order.paid");
    });
    assertAllWritten();
  }

  @Test
  void aFailedFlushCommitsNoEvent() {
    assertThatThrownBy(() -> inBulk(orders -> {
      orders.get(0).state = "longer than the column allows";
      write(Map.of());
    })).isInstanceOf(DataAccessException.class);
    assertThat(rows()).isZero();
  }

  @Test
  void clearingTheSessionNeedsAFlush() {
    assertThatThrownBy(() -> inBulk(orders -> {
      pay(orders.get(0));
      entities.clear();
    })).hasMessageContaining("call flush() before clear()");
    assertThat(rows()).isZero();

    inBulk(orders -> {
      entities.remove(orders.get(1));
      pay(orders.get(0));
      entities.flush();
      entities.clear();
    });
    assertAllWritten();
  }

  @Test
  void theWaitingEventsHaveALimit() {
    int limit = DeferredWrites.MAX_BYTES >> 20;
    Event large = Event.builder("bulk").key(key).payload("x".repeat(1 << 20)).build();
    TransactionTest.failAfter(work -> inBulk(unused -> work.run()), () -> {
      for (int i = 0; i < 10 * limit; i++) {
        ids.add(shop.outbox().write(large));
        assertThat(ids.size() - rows()).isBetween(0, limit);
      }
    });
    assertThat(rows()).isZero();
  }

  @Test
  void aPropertyMakesEveryWriteImmediate() {
    try (var context = new SmallContext()) {
      context.registerBean("jpa", JpaTransactionManager.class,
          () -> new JpaTransactionManager(shop.bean(EntityManagerFactory.class)));
      context.set("postrider.defer-bulk-writes", "false");
      context.refresh();
      context.inTransaction("jpa", () -> inBulk(orders -> {
        pay(orders.get(0));
        assertThat(rows()).isEqualTo(ids.size());
      }));
    }
  }

  private void inBulk(Consumer<List<Order>> work) {
    inBulk(SMALL_SESSION + 1, work);
  }

  /** Runs the work in a transaction that has loaded new orders and used up its immediate writes. */
  private void inBulk(int count, Consumer<List<Order>> work) {
    ids.clear();
    shop.service().required(() -> {
      shop.jdbc().batchUpdate("INSERT INTO orders VALUES (?, 'new', 0)",
          IntStream.range(0, count).mapToObj(i -> new Object[] {key + i}).toList());
      for (int i = 0; i < IMMEDIATE_WRITES; i++) {
        write(Map.of());
      }
      work.accept(entities.createQuery("from ShopOrder where id like ?1", Order.class)
          .setParameter(1, key + "%").getResultList());
    });
  }

  private void pay(Order order) {
    order.state = "paid";
    write(new Paid(order.id, Instant.EPOCH, List.of(Map.of("cents", 999), UUID.randomUUID())));
  }

  private void write(Object payload) {
    ids.add(shop.outbox().write("bulk", key, "order.paid", payload));
  }

  private int rows() {
    return shop.jdbc().queryForObject("SELECT count(*) FROM outbox WHERE topic = 'bulk'", Integer.class);
  }

  private void assertAllWritten() {
    assertThat(shop.events(key)).extracting(Event::id).isEqualTo(ids);
  }
}
