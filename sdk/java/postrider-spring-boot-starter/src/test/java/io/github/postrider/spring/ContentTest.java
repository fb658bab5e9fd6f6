package io.github.postrider.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.postrider.Event;
import io.github.postrider.ValidationException;
import io.micrometer.tracing.Tracer;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.transaction.UnexpectedRollbackException;

class ContentTest {
  private final Shop shop = Shop.JDBC;
  private final SmallContext context = new SmallContext();
  private final UUID key = UUID.randomUUID();

  record Payment(int totalCents) {}

  @BeforeEach
  void addManager() {
    context.addManager("manager", shop.bean(DataSource.class));
  }

  @AfterEach
  void close() {
    context.close();
  }

  @Test
  void usesSpringBootsMapper() {
    assertThat(write(shop.outbox()).text()).isEqualTo("{\"total_cents\":999}");
  }

  @Test
  void usesAJackson2Bean() {
    var mapper = new com.fasterxml.jackson.databind.ObjectMapper();
    mapper.setPropertyNamingStrategy(com.fasterxml.jackson.databind.PropertyNamingStrategies.KEBAB_CASE);
    assertThat(write(outboxWith(mapper)).text()).isEqualTo("{\"total-cents\":999}");
  }

  @Test
  void prefersAJackson3Bean() {
    context.registerBean(com.fasterxml.jackson.databind.ObjectMapper.class);
    var naming = tools.jackson.databind.PropertyNamingStrategies.LOWER_DOT_CASE;
    var mapper = tools.jackson.databind.json.JsonMapper.builder().propertyNamingStrategy(naming).build();
    assertThat(write(outboxWith(mapper)).text()).isEqualTo("{\"total.cents\":999}");
  }

  @Test
  void usesTheApplicationsSerializerAndLimit() {
    context.set("postrider.max-payload", "2B");
    PayloadSerializer threeBytes = _ -> new byte[3];
    assertThatThrownBy(() -> write(outboxWith(threeBytes))).isInstanceOf(ValidationException.class);
  }

  @Test
  void namesTheRemedyWithoutAMapper() {
    assertThatThrownBy(() -> write(outboxWith())).hasMessageContaining("PayloadSerializer");
  }

  @Test
  void refusesAmbiguousKeysAndPayloads() {
    SpringOutbox outbox = shop.outbox();
    Runnable writes = () -> {
      assertThatThrownBy(() -> outbox.write("orders", null, "paid", 1)).hasMessageContaining("key is null");
      assertThatThrownBy(() -> outbox.write("orders", new Order(), "paid", 1)).hasMessageContaining("Order");
      assertThatThrownBy(() -> outbox.write("orders", key, "paid", "{}"))
          .hasMessageContaining("Event.builder");
    };
    assertThatThrownBy(() -> shop.service().required(writes)).isInstanceOf(UnexpectedRollbackException.class);
    assertThat(shop.events(key.toString())).isEmpty();
  }

  @Test
  void carriesTheCurrentSpanUnlessTurnedOff() {
    Tracer tracer = shop.bean(Tracer.class);
    assertThat(write(shop.outbox()).headers()).isEmpty();
    var span = tracer.startScopedSpan("pay");
    try {
      // Brave's trace ids have 64 bits by default, and W3C requires 128.
      String parent =
          "00-0000000000000000" + span.context().traceId() + "-" + span.context().spanId() + "-01";
      assertThat(write(shop.outbox()).headers()).isEqualTo(Map.of("traceparent", parent));
      context.set("postrider.trace", "false");
      assertThat(write(outboxWith(tracer, shop.bean(PayloadSerializer.class))).headers()).isEmpty();
    } finally {
      span.end();
    }
  }

  @Test
  void addsNoHeadersWithoutATracerBean() {
    assertThat(write(outboxWith(shop.bean(PayloadSerializer.class))).headers()).isEmpty();
  }

  private SpringOutbox outboxWith(Object... beans) {
    for (Object bean : beans) {
      context.getBeanFactory().registerSingleton(bean.getClass().getName(), bean);
    }
    context.refresh();
    return context.outbox();
  }

  private Event write(SpringOutbox outbox) {
    shop.service().required(() -> outbox.write("orders", key, "order.paid", new Payment(999)));
    List<Event> events = shop.events(key.toString());
    return events.get(events.size() - 1);
  }
}
