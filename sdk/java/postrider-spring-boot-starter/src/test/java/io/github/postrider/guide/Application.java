package io.github.postrider.guide;

import io.github.postrider.Received;
import io.github.postrider.Webhook;
import io.github.postrider.spring.Postrider;
import io.github.postrider.spring.SpringOutbox;
import io.github.postrider.spring.WebhookHandler;
import java.util.List;
import java.util.Map;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Transactional;

/** The application of the guide's test. It runs on H2, where no migration creates Postrider's tables. */
@SpringBootConfiguration
@EnableAutoConfiguration
@Import({Application.Payments.class, Application.Billing.class})
class Application {
  @Bean
  WebhookHandler billingHandler(Postrider postrider, Billing billing) {
    return new WebhookHandler(Webhook.signed("whsec_" + "A".repeat(32)), postrider.inbox("billing"), billing::apply);
  }

  static class Payments {
    @Autowired SpringOutbox outbox;

    @Transactional
    public void pay(long id) {
      outbox.write("orders", id, "order.paid", Map.of("cents", 999));
    }
  }

  record Billing(JdbcTemplate jdbc) {
    void apply(Received event) {
      jdbc.update("INSERT INTO orders VALUES (?, 'billed', 0)", event.key());
    }

    List<Integer> invoices() {
      return jdbc.queryForList("SELECT id FROM orders WHERE state = 'billed'", Integer.class);
    }
  }
}
