package io.github.postrider.relay;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.sun.net.httpserver.HttpServer;
import io.github.postrider.Event;
import io.github.postrider.Received;
import io.github.postrider.Relay;
import io.github.postrider.spring.SpringOutbox;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.scheduling.annotation.Async;
import org.springframework.transaction.support.TransactionTemplate;

@Timeout(300)
class RelayTest {
  private static final String HANDLER = "--postrider.relay.handler=handler";

  @Configuration(proxyBeanMethods = false)
  @EnableAutoConfiguration
  static class Application {
    @Bean
    Recorder handler() {
      return new Recorder();
    }

    @Bean
    Relay.Handler hasty() {
      return new Relay.Handler() {
        @Async
        @Override
        public void handle(Received event) {}
      };
    }
  }

  static class Recorder implements Relay.Handler {
    final BlockingQueue<Received> events = new LinkedBlockingQueue<>();
    final CountDownLatch release = new CountDownLatch(1);

    @Override
    public void handle(Received event) throws Exception {
      events.add(event);
      switch (event.topic()) {
        case "failing" -> throw new IOException("a failure of the test's handler");
        case "slow" -> release.await();
        default -> {}
      }
    }
  }

  // The tests share an outbox, which would refuse a relay that delivers elsewhere than the last one.
  @BeforeEach
  void forgetWhereTheOutboxDelivers() {
    new JdbcTemplate(new DriverManagerDataSource(System.getenv("SPRING_DATASOURCE_URL")))
        .execute("DO $$ BEGIN DELETE FROM outbox_place; EXCEPTION WHEN undefined_table THEN NULL; END $$");
  }

  @Test
  void deliversWhileTheApplicationRuns() throws Exception {
    var delivered = new CompletableFuture<String>();
    HttpServer server = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
    server.createContext("/", exchange -> {
      exchange.sendResponseHeaders(204, -1);
      if (exchange.getRequestMethod().equals("POST")) { // The relay first checks the server with HEAD.
        delivered.complete(exchange.getRequestHeaders().getFirst("ce-id"));
      }
    });
    server.start();
    try (var context = start("--postrider.relay.broker=http://127.0.0.1:" + server.getAddress().getPort()
        + "/?allow_private=127.0.0.1")) {
      UUID id = write(context, "orders", "{}");
      assertThat(delivered.get(2, TimeUnit.MINUTES)).isEqualTo(id.toString());
      assertThat(ProcessHandle.current().children()).hasSize(1);
    } finally {
      server.stop(0);
    }
    assertThat(ProcessHandle.current().children()).isEmpty();
  }

  @Test
  void callsTheHandlerBeanAndSurvivesTheRelaysDeath() throws Exception {
    try (var context = start(HANDLER)) {
      var events = context.getBean(Recorder.class).events;
      String large = "\"" + "x".repeat((1 << 20) - 2) + "\""; // It exceeds the buffer of a pipe.
      for (String topic : List.of("orders", "a/b 100%41+\u00e9?", "..")) {
        UUID id = write(context, topic, large);
        Received event = events.take();
        assertThat(List.of(event.id(), event.topic(), event.text())).containsExactly(id.toString(), topic, large);
      }
      awaitEmptyOutbox(context);

      ProcessHandle first = ProcessHandle.current().children().findFirst().orElseThrow();
      assertThat(first.info().commandLine().orElseThrow())
          .doesNotContain("whsec_", "jdbc:").contains("--handler-name=io.github.postrider.relay.RelayTest.handler");
      first.destroyForcibly();
      first.onExit().join();
      UUID id = write(context, "orders", "{}");
      assertThat(events.take().id()).isEqualTo(id.toString());
    }
    assertThat(ProcessHandle.current().children()).isEmpty();
  }

  @Test
  void aFailingHandlerUsesItsAttempts() throws Exception {
    try (var context = start(HANDLER, "--postrider.relay.max-attempts=2")) {
      var events = context.getBean(Recorder.class).events;
      UUID id = write(context, "failing", "{}");
      awaitEmptyOutbox(context);
      assertThat(events).extracting(Received::id).containsExactly(id.toString(), id.toString());
    }
  }

  // Devtools restarts an application by closing its context and starting another in the same JVM.
  @Test
  void aRestartWaitsForTheHandlerAndLeavesNoOldRelay() throws Exception {
    Recorder old;
    try (var context = start(HANDLER, "--postrider.relay.timeout=5m")) {
      old = context.getBean(Recorder.class);
      write(context, "slow", "{}");
      old.events.take();
      var closing = new Thread(context::close);
      closing.start();
      while (Stream.of(closing.getStackTrace()).noneMatch(frame -> frame.getClassName().endsWith(".RelayProcess"))) {
        assertThat(closing.isAlive()).isTrue();
        Thread.sleep(10);
      }
      old.release.countDown();
      closing.join();
    }
    assertThat(ProcessHandle.current().children()).isEmpty();
    try (var context = start(HANDLER)) {
      assertThat(undelivered(context)).isZero();
      UUID id = write(context, "orders", "{}");
      assertThat(context.getBean(Recorder.class).events.take().id()).isEqualTo(id.toString());
    }
    assertThat(old.events).isEmpty();
  }

  @Test
  void theHandlerIsTheDefaultBrokerOfAConfigurationFile(@TempDir Path folder) throws Exception {
    Path file = Files.writeString(folder.resolve("relay.yaml"), """
        admin: {listen: 'off'}
        log: {level: error}
        brokers: [{name: default, url: 'stdout:'}]
        """);
    try (var context = start(HANDLER, "--postrider.relay.config=" + file)) {
      UUID id = write(context, "orders", "{}");
      assertThat(context.getBean(Recorder.class).events.take().id()).isEqualTo(id.toString());
    }
  }

  @ParameterizedTest
  @CsvSource({
    "--postrider.relay.broker=pigeon://127.0.0.1, (?s)the relay exited.*pigeon.*",
    "--postrider.relay.broker=stdout: --postrider.flyway=false --postrider.table=missing, (?s)the relay exited.*migrate up.*",
    HANDLER + " --postrider.relay.database=REFUSED, the relay cannot open its database.*",
    HANDLER + " --postrider.relay.command=/no/such/command, .*/no/such/command.*",
    HANDLER + " --postrider.relay.broker=stdout:, .*both a handler and a broker.*",
    "--postrider.relay.handler-name=handler, .*without a handler.*",
    "--postrider.relay.handler=hasty, .*is @Async.*",
    "--postrider.relay.handler=unknown, No bean named 'unknown'.*"
  })
  void aRelayThatCannotWorkStopsTheStart(String arguments, String message) {
    String refused = System.getenv("SPRING_DATASOURCE_URL").replaceFirst("user=\\w+", "user=nobody");
    assertThatThrownBy(() -> start(arguments.replace("REFUSED", refused).split(" ", -1)))
        .cause().hasMessageMatching(message);
    assertThat(ProcessHandle.current().children()).isEmpty();
  }

  @ParameterizedTest
  @ValueSource(strings = {"--postrider.relay.enabled=false", "--spring.datasource.url=jdbc:h2:mem:shop"})
  void startsNoRelay(String argument) {
    try (var context = start(HANDLER, argument)) {
      assertThat(context.isRunning()).isTrue();
      assertThat(ProcessHandle.current().children()).isEmpty();
    }
  }

  private static UUID write(ConfigurableApplicationContext context, String topic, String payload) {
    Event event = Event.builder(topic).key(17).payload(payload).build();
    return context.getBean(TransactionTemplate.class)
        .execute(_ -> context.getBean(SpringOutbox.class).write(event));
  }

  private static int undelivered(ConfigurableApplicationContext context) {
    return context.getBean(JdbcTemplate.class).queryForObject("SELECT count(*) FROM outbox", Integer.class);
  }

  private static void awaitEmptyOutbox(ConfigurableApplicationContext context) throws InterruptedException {
    while (undelivered(context) > 0) {
      Thread.sleep(20);
    }
  }

  private static ConfigurableApplicationContext start(String... arguments) {
    return new SpringApplicationBuilder(Application.class)
        .web(WebApplicationType.NONE)
        .properties("logging.level.root=warn", "postrider.flyway=true")
        .run(arguments);
  }
}
