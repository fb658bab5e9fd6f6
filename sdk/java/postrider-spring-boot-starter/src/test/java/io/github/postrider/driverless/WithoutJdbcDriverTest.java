package io.github.postrider.driverless;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.postrider.Event;
import io.github.postrider.MongoTesting;
import io.github.postrider.Names;
import io.github.postrider.mongodb.MongoShop;
import io.github.postrider.spring.SpringOutbox;
import org.junit.jupiter.api.Test;
import org.springframework.data.mongodb.core.MongoTemplate;
import org.springframework.transaction.support.TransactionTemplate;

/** An application with MongoDB and all of the starter's dependencies, but without a JDBC driver. */
class WithoutJdbcDriverTest {
  @Test
  void itStartsAndWrites() {
    try (var shop = MongoShop.application().run()) {
      Event event = Event.builder("orders").key("driverless").payload("{}").build();
      shop.getBean(TransactionTemplate.class)
          .executeWithoutResult(_ -> shop.getBean(SpringOutbox.class).write(event));
      assertThat(MongoTesting.written(shop.getBean(MongoTemplate.class).getDb(), Names.DEFAULT))
          .map(Event::key)
          .containsExactly("driverless");
    }
  }

  @Test
  void aConfiguredDataSourceStillNeedsItsDriver() {
    assertThatThrownBy(() -> MongoShop.application().run("--spring.datasource.url=jdbc:postgresql:shop"))
        .hasStackTraceContaining("org.postgresql.Driver");
  }
}
