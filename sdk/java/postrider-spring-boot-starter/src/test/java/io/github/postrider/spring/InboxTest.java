package io.github.postrider.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import io.github.postrider.Event;
import io.github.postrider.Inbox;
import io.github.postrider.NoTransactionException;
import io.github.postrider.Received;
import io.github.postrider.Testing;
import java.io.IOException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.transaction.UnexpectedRollbackException;

class InboxTest {
  @ParameterizedTest
  @EnumSource
  void rollsBackOnACheckedExceptionAndThenAppliesOnce(Access access) {
    Shop shop = access.shop;
    String id = shop.newOrder();
    SpringInbox inbox = shop.bean(Postrider.class).inbox("billing");
    Received event = Testing.received(Shop.event(id));
    SpringInbox.Handler<RuntimeException> pay = received -> {
      shop.outbox().write(Shop.event(id));
      access.pay(received.key());
    };
    var failure = new IOException("planned");
    SpringInbox.Handler<IOException> failing = received -> {
      pay.handle(received);
      throw failure;
    };

    assertThatThrownBy(() -> inbox.process(event, failing)).isSameAs(failure);
    // By default, @Transactional tries to commit after a checked exception.
    assertThatThrownBy(() -> shop.service().throwing(() -> inbox.process(event, failing)))
        .isInstanceOf(UnexpectedRollbackException.class);
    TransactionTest.failAfter(shop.service()::required, () -> inbox.process(event, pay));
    assertThat(shop.state(id)).isEqualTo("new");
    assertThat(shop.events(id)).isEmpty();

    assertThat(inbox.process(event, pay)).isTrue();
    assertThat(inbox.process(event, pay)).isFalse();
    assertThat(shop.state(id)).isEqualTo("paid");
    assertThat(shop.events(id)).hasSize(1);
  }

  @ParameterizedTest
  @EnumSource
  void reportsSuccessOnlyIfTheClaimIsCommitted(Shop shop) {
    SpringInbox inbox = shop.bean(Postrider.class).inbox("billing");
    Received event = Testing.received(Shop.event("swallowed"));
    SpringInbox.Handler<RuntimeException> swallowing =
        _ -> assertThatThrownBy(() -> shop.jdbc().execute("DELETE FROM missing")).isNotNull();

    // The error aborts the transaction on PostgreSQL, but not on MySQL.
    boolean failed = catchThrowable(() -> inbox.process(event, swallowing)) != null;
    assertThat(failed).isEqualTo(shop.url().startsWith("jdbc:postgresql:"));
    assertThat(inbox.process(event, _ -> {})).isEqualTo(failed);
  }

  @Test
  void refusesAReadOnlyTransaction() {
    SpringInbox inbox = Shop.JDBC.bean(Postrider.class).inbox("billing");
    Runnable process = () -> inbox.process(Testing.received(Shop.event("read")), _ -> {});
    assertThatThrownBy(() -> Shop.JDBC.service().readOnly(process))
        .isInstanceOf(NoTransactionException.class);
  }

  @Test
  void takesTheOptionsOfTheCoreInbox() {
    SpringInbox inbox =
        Shop.JDBC.bean(Postrider.class)
            .inbox("stock", options -> options.versions(Inbox.Versions.SKIP_STALE));
    Event.Builder event = Shop.event("versioned").toBuilder();
    assertThat(inbox.process(Testing.received(event.subjectVersion(2).build()), _ -> {})).isTrue();
    assertThat(inbox.process(Testing.received(event.subjectVersion(1).build()), _ -> {})).isFalse();
  }
}
