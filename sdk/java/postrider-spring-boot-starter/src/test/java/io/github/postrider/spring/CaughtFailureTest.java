package io.github.postrider.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import io.github.postrider.Received;
import io.github.postrider.Testing;
import io.github.postrider.ValidationException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.dao.DataAccessException;
import org.springframework.transaction.UnexpectedRollbackException;

/** The application catches a failure and goes on to commit. */
class CaughtFailureTest {
  @ParameterizedTest
  @EnumSource
  void aRefusedEventPreventsTheCommitEvenInACallback(Access access) {
    Shop shop = access.shop;
    String id = shop.newOrder();
    Runnable pay = () -> {
      access.pay(id);
      assertThatThrownBy(() -> shop.outbox().write("orders", id, "paid", List.of("x".repeat(1 << 20))))
          .isInstanceOf(ValidationException.class);
    };
    for (Runnable work : List.<Runnable>of(pay, () -> beforeCommit(shop, pay))) {
      assertThatThrownBy(() -> shop.service().required(work)).isInstanceOf(UnexpectedRollbackException.class);
      assertThat(shop.state(id)).isEqualTo("new");
    }
  }

  @Test
  void aSavepointContainsAFailedWrite() {
    Shop shop = Shop.JDBC;
    String id = shop.newOrder();
    shop.service().required(() -> {
      assertThatThrownBy(() -> shop.service().nested(() -> shop.outbox().write("orders", null, "paid", 1)))
          .hasMessageContaining("key is null");
      shop.outbox().write(Shop.event(id));
    });
    assertThat(shop.events(id)).hasSize(1);
  }

  @ParameterizedTest
  @EnumSource
  void theInboxReportsATransactionThatACallbackAborted(Shop shop) {
    SpringInbox inbox = shop.bean(Postrider.class).inbox("billing");
    Received event = Testing.received(Shop.event("aborted"));
    Runnable abort = () -> loseDeadlock(shop);
    assertThatThrownBy(() -> inbox.process(event, _ -> beforeCommit(shop, abort)))
        .hasMessageContaining("ended before its commit");
    assertThat(inbox.process(event, _ -> {})).isTrue();
  }

  @ParameterizedTest
  @EnumSource
  void anEventDoesNotCommitAfterADeadlock(Shop shop) {
    String id = shop.newOrder();
    Runnable pay = () -> {
      loseDeadlock(shop);
      shop.outbox().write(Shop.event(id));
    };
    assertThatThrownBy(() -> shop.service().required(pay)).isInstanceOf(DataAccessException.class);
    assertThat(shop.events(id)).isEmpty();
  }

  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void onlyMySqlSetsASavepointAndAPropertyTurnsItOff(boolean savepoint) {
    try (var context = new SmallContext()) {
      context.addManager("manager", Shop.JDBC.bean(DataSource.class));
      context.set("postrider.savepoint", Boolean.toString(savepoint));
      context.refresh();
      Throwable missing = catchThrowable(() ->
          context.inTransaction("manager", () -> Shop.JDBC.jdbc().execute("RELEASE SAVEPOINT postrider_begin")));
      assertThat(missing == null).isEqualTo(savepoint && Shop.JDBC.url().startsWith("jdbc:mysql:"));
    }
  }

  private static void beforeCommit(Shop shop, Runnable work) {
    shop.context().publishEvent(new ShopApplication.BeforeCommit(work));
  }

  private static void loseDeadlock(Shop shop) {
    if (shop.url().startsWith("jdbc:postgresql:")) {
      // Any error has the effect of a deadlock here, and needs no timeout.
      assertThatThrownBy(() -> shop.jdbc().execute("SELECT 1 / 0")).isInstanceOf(DataAccessException.class);
      return;
    }
    String update = "UPDATE orders SET state = 'paid' WHERE id = ?";
    String ours = shop.newOrder();
    var theirs = new CompletableFuture<String>();
    var rival = CompletableFuture.runAsync(() -> shop.service().required(() -> {
      // MySQL rolls back the transaction that has changed fewer rows.
      theirs.complete(Stream.generate(shop::newOrder).limit(20).toList().get(0));
      shop.jdbc().update(update, ours);
    }));
    CompletableFuture.anyOf(theirs, rival).join();
    Throwable failure = catchThrowable(() -> shop.jdbc().update(update, theirs.join()));
    assertThat(failure).hasMessageContaining("Deadlock");
    rival.join();
  }
}
