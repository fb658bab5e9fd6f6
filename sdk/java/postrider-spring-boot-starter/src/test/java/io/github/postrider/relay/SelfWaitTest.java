package io.github.postrider.relay;

import static org.assertj.core.api.Assertions.assertThat;

import com.zaxxer.hikari.HikariDataSource;
import io.github.postrider.Event;
import io.github.postrider.Names;
import io.github.postrider.Outbox;
import io.github.postrider.Relay;
import io.github.postrider.Testing;
import io.github.postrider.spring.PostriderFlyway;
import io.github.postrider.spring.SpringOutbox;
import java.sql.Connection;
import java.sql.DriverManager;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.stream.Stream;
import org.flywaydb.core.Flyway;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.support.TransactionTemplate;

/** The library waits for nothing that its caller holds. */
@Timeout(300)
class SelfWaitTest {
  @Test
  void theFirstWriteToH2NeedsNoSecondConnectionOfThePool() {
    try (var context = new SpringApplicationBuilder(RelayTest.Application.class).web(WebApplicationType.NONE)
        .properties("logging.level.root=warn", "spring.flyway.enabled=false", "spring.datasource.hikari.maximum-pool-size=1")
        .run("--spring.datasource.url=jdbc:h2:mem:single")) {
      var jdbc = context.getBean(JdbcTemplate.class);
      context.getBean(TransactionTemplate.class).executeWithoutResult(transaction -> {
        context.getBean(SpringOutbox.class).write(Event.builder("orders").payload("{}").build());
        assertThat(jdbc.queryForList("SELECT topic FROM outbox", String.class)).containsExactly("orders");
        transaction.setRollbackOnly();
      });
      assertThat(jdbc.queryForList("SELECT topic FROM outbox")).isEmpty();
    }
  }

  // Flyway itself needs three connections to call a callback.
  @ParameterizedTest
  @ValueSource(ints = {3, 4, 5})
  void instancesWithSmallPoolsMigrateAtOnce(int size) {
    String url = SchemaTest.database();
    Stream.generate(() -> CompletableFuture.runAsync(() -> migrate(url, size), task -> new Thread(task).start()))
        .limit(3).toList().forEach(CompletableFuture::join);
    var jdbc = new JdbcTemplate(new DriverManagerDataSource(url));
    assertThat(jdbc.queryForList("SELECT * FROM outbox")).isEmpty();
    assertThat(jdbc.queryForList("SELECT version FROM postrider_flyway_history", String.class))
        .contains("1", "11").doesNotHaveDuplicates();
  }

  private static void migrate(String url, int poolSize) {
    try (var pool = new HikariDataSource()) {
      pool.setJdbcUrl(url);
      pool.setMaximumPoolSize(poolSize);
      Flyway.configure().dataSource(pool).callbacks(PostriderFlyway.callback()).load().migrate();
    }
  }

  @Test
  void aHandlerCanCloseItsRelay() throws Exception {
    String url = SchemaTest.database();
    try (Connection connection = DriverManager.getConnection(url)) {
      Testing.createTables(connection, Names.DEFAULT);
      connection.setAutoCommit(false);
      new Outbox().write(connection, Event.builder("orders").payload("{}").build());
      connection.commit();

      var started = new CompletableFuture<Relay>();
      var closed = new CountDownLatch(1);
      try (Relay relay = Relay.builder().database(url).command(System.getenv("POSTRIDER_RELAY_COMMAND"))
          .handler(event -> {
            started.join().close();
            closed.countDown();
          })
          .start()) {
        started.complete(relay);
        closed.await();
      }
      assertThat(Testing.written(connection, Names.DEFAULT)).isEmpty();
    }
  }
}
