package io.github.postrider.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import io.github.postrider.Names;
import io.github.postrider.NoTransactionException;
import io.github.postrider.Outbox;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.jooq.DSLContext;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.core.PriorityOrdered;
import org.springframework.dao.DataAccessException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

class TransactionTest {
  private final String key = UUID.randomUUID().toString();
  private final List<Throwable> refusals = new ArrayList<>();

  @ParameterizedTest
  @EnumSource
  void commitsAndRollsBackWithTheChange(Access access) {
    Shop shop = access.shop;
    String id = shop.newOrder();
    Runnable pay = () -> {
      access.pay(id);
      shop.outbox().write(Shop.event(id));
    };

    failAfter(shop.service()::required, pay);
    assertThat(shop.state(id)).isEqualTo("new");
    assertThat(shop.events(id)).isEmpty();

    shop.service().required(pay);
    assertThat(shop.state(id)).isEqualTo("paid");
    assertThat(shop.events(id)).hasSize(1);
  }

  @Test
  void joinsATransactionThatJooqBegins() {
    DSLContext jooq = Shop.JDBC.bean(DSLContext.class);
    failAfter(work -> jooq.transaction(_ -> work.run()), () -> write(Shop.JDBC));
    jooq.transaction(_ -> write(Shop.JDBC));
    assertThat(Shop.JDBC.events(key)).hasSize(1);
  }

  @ParameterizedTest
  @EnumSource
  void refusesWithoutATransaction(Shop shop) {
    attempt(shop);
    shop.service().supports(() -> attempt(shop));
    shop.service().required(() -> shop.service().notSupported(() -> attempt(shop)));
    shop.service().required(() -> CompletableFuture.runAsync(() -> attempt(shop)).join());
    assertRefused(4, "no transaction is open");
    assertThat(shop.events(key)).isEmpty();
  }

  @ParameterizedTest
  @EnumSource
  void refusesAReadOnlyTransaction(Shop shop) {
    shop.service().readOnly(() -> attempt(shop));
    shop.service().readOnly(() -> shop.service().required(() -> attempt(shop)));
    assertRefused(2, "read-only");
  }

  @ParameterizedTest
  @EnumSource
  void afterTheEndOnlyANewTransactionCanWrite(Shop shop) {
    Runnable late = () -> {
      attempt(shop);
      shop.service().required(() -> attempt(shop));
      shop.service().requiresNew(() -> write(shop));
      attempt(shop);
    };
    shop.service().required(() -> TransactionSynchronizationManager.registerSynchronization(new First(late)));
    shop.service().required(() -> shop.context().publishEvent(new ShopApplication.AfterCommit(late)));
    Runnable onCompletion = () -> shop.context().publishEvent(new ShopApplication.AfterCompletion(late));
    shop.service().required(onCompletion);
    failAfter(shop.service()::required, onCompletion);

    assertRefused(12, "already ended");
    assertThat(shop.events(key)).hasSize(4);
  }

  @ParameterizedTest
  @EnumSource
  void aListenerCanWriteBeforeTheCommit(Shop shop) {
    var event = new ShopApplication.BeforeCommit(() -> write(shop));
    shop.service().required(() -> shop.context().publishEvent(event));
    assertThat(shop.events(key)).hasSize(1);
  }

  @ParameterizedTest
  @EnumSource
  void theOuterTransactionResumesAfterANewOne(Shop shop) {
    failAfter(shop.service()::required, () -> {
      write(shop);
      shop.service().requiresNew(() -> write(shop));
      write(shop);
    });
    assertThat(shop.events(key)).hasSize(1);
  }

  @Test
  void aSavepointUndoesOnlyItsOwnEvents() {
    Shop shop = Shop.JDBC;
    shop.service().required(() -> {
      shop.service().nested(() -> write(shop));
      failAfter(shop.service()::nested, () -> write(shop));
      write(shop);
    });
    assertThat(shop.events(key)).hasSize(2);
  }

  @ParameterizedTest
  @EnumSource
  void aCaughtDatabaseErrorPreventsTheCommit(Access access) {
    Shop shop = access.shop;
    String id = shop.newOrder();
    Outbox missing = Outbox.builder().names(new Names("", "missing", "", "")).build();
    var outbox =
        new SpringOutbox(shop.bean(PlatformTransactionManager.class), missing, _ -> new byte[0]);
    Runnable pay = () -> {
      access.pay(id);
      assertThatThrownBy(() -> outbox.write(Shop.event(id))).isInstanceOf(DataAccessException.class);
    };
    assertThatThrownBy(() -> shop.service().required(pay)).isInstanceOf(UnexpectedRollbackException.class);
    assertThat(shop.state(id)).isEqualTo("new");
  }

  static void failAfter(Consumer<Runnable> transaction, Runnable work) {
    var failure = new IllegalStateException("planned");
    Runnable failing = () -> {
      work.run();
      throw failure;
    };
    assertThatThrownBy(() -> transaction.accept(failing)).isSameAs(failure);
  }

  private void write(Shop shop) {
    shop.outbox().write(Shop.event(key));
  }

  // Spring swallows what a listener throws after the commit, so the outcome is checked later.
  private void attempt(Shop shop) {
    refusals.add(catchThrowable(() -> write(shop)));
  }

  private void assertRefused(int count, String reason) {
    assertThat(refusals)
        .hasSize(count)
        .allSatisfy(
            e -> assertThat(e).isInstanceOf(NoTransactionException.class).hasMessageContaining(reason));
  }

  private record First(Runnable work) implements TransactionSynchronization, PriorityOrdered {
    @Override
    public int getOrder() {
      return HIGHEST_PRECEDENCE;
    }

    @Override
    public void afterCommit() {
      work.run();
    }
  }
}
