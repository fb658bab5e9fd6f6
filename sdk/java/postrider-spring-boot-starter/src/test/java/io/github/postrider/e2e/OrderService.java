package io.github.postrider.e2e;

import io.github.postrider.Event;
import io.github.postrider.spring.SpringOutbox;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.commons.logging.LogFactory;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Transactional;

/** A service for tests that kill it. It raises each order's version to its last, with one event per step. */
@EnableAutoConfiguration
public class OrderService {
  private static final int THREADS = 4;
  private static final String RAISE =
      """
      UPDATE orders SET version = version + 1
      WHERE version < last AND id = (SELECT id FROM orders WHERE version < last ORDER BY random() LIMIT 1)
      RETURNING id, version""";

  private final String topic = Objects.requireNonNull(System.getenv("TOPIC"), "set TOPIC");
  private final AtomicLong transactions = new AtomicLong();
  private final JdbcTemplate jdbc;
  private final SpringOutbox outbox;

  public OrderService(JdbcTemplate jdbc, SpringOutbox outbox) {
    this.jdbc = jdbc;
    this.outbox = outbox;
  }

  public static void main(String[] args) {
    OrderService service =
        new SpringApplicationBuilder(OrderService.class)
            .properties(
                "spring.main.banner-mode=off", "spring.datasource.hikari.maximum-pool-size=" + THREADS)
            .registerShutdownHook(false)
            .run(args)
            .getBean(OrderService.class);
    for (int i = 0; i < THREADS; i++) {
      new Thread(() -> work(service)).start();
    }
  }

  /** Raises one order's version, or returns false if it found none to raise. */
  @Transactional
  public boolean raiseVersion() {
    List<Event> events =
        jdbc.query(RAISE, (row, _) ->
            Event.builder(topic)
                .key(row.getString("id"))
                .payload("{\"version\": " + row.getInt("version") + "}")
                .build());
    if (events.isEmpty()) {
      return false;
    }
    outbox.write(events);
    if (transactions.incrementAndGet() % 10 == 0) {
      throw new PlannedRollback();
    }
    return true;
  }

  private static void work(OrderService service) {
    try {
      while (true) {
        if (!attempt(service)) {
          Thread.sleep(100);
        }
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }

  private static boolean attempt(OrderService service) {
    try {
      return service.raiseVersion();
    } catch (PlannedRollback e) {
      return true;
    } catch (RuntimeException e) {
      LogFactory.getLog(OrderService.class).error("the transaction failed", e);
      return false;
    }
  }

  private static final class PlannedRollback extends RuntimeException {
    private static final long serialVersionUID = 1;
  }
}
