package io.github.postrider.guide;

import static org.assertj.core.api.Assertions.assertThat;

import io.github.postrider.guide.Application.Billing;
import io.github.postrider.guide.Application.Payments;
import io.github.postrider.spring.OutboxTest;
import io.github.postrider.spring.TestOutbox;
import io.github.postrider.spring.WebhookHandler;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.test.context.transaction.TestTransaction;
import org.springframework.transaction.annotation.Transactional;

@SpringBootTest
@Transactional
@OutboxTest
class RollbackTest {
  @Autowired Payments payments;
  @Autowired Billing billing;
  @Autowired WebhookHandler handler;

  @Test
  void theEventsAndTheHandlersChangesRollBackWithTheTest(TestOutbox events) {
    payments.pay(18);
    events.deliver(handler);
    assertThat(billing.invoices()).containsExactly(18);
    TestTransaction.end();
    events.assertNotWritten("orders");
    assertThat(billing.invoices()).isEmpty();
  }
}
