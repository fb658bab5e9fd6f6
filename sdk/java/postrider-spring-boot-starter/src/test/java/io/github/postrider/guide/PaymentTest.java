package io.github.postrider.guide;

import static io.github.postrider.WrittenEvents.Delivery.TWICE;
import static org.assertj.core.api.Assertions.assertThat;

import io.github.postrider.Event;
import io.github.postrider.guide.Application.Billing;
import io.github.postrider.guide.Application.Payments;
import io.github.postrider.spring.OutboxTest;
import io.github.postrider.spring.TestOutbox;
import io.github.postrider.spring.WebhookHandler;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.transaction.annotation.Transactional;

@SpringBootTest
@Transactional
@OutboxTest
class PaymentTest {
  @Autowired Payments payments;
  @Autowired Billing billing;
  @Autowired WebhookHandler billingHandler;

  @Test
  void billsAPaidOrderOnce(TestOutbox events) {
    payments.pay(17);

    Event paid = events.assertWritten("orders", 17, "order.paid");
    assertThat(paid.text()).contains("999");
    events.assertNotWritten("refunds");

    events.deliver(billingHandler, TWICE);
    assertThat(billing.invoices()).containsExactly(17);
  }
}
