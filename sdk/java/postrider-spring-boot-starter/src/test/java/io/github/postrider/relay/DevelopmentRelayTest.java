package io.github.postrider.relay;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.sun.net.httpserver.HttpServer;
import io.github.postrider.Event;
import io.github.postrider.spring.SpringOutbox;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Configuration;
import org.springframework.transaction.support.TransactionTemplate;

class DevelopmentRelayTest {
  @Configuration(proxyBeanMethods = false)
  @EnableAutoConfiguration
  static class Application {}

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
    try (var context = start("http://127.0.0.1:" + server.getAddress().getPort() + "/?allow_private=127.0.0.1")) {
      Event event = Event.builder("orders").payload("{}").build();
      UUID id = context.getBean(TransactionTemplate.class)
          .execute(unused -> context.getBean(SpringOutbox.class).write(event));
      assertThat(delivered.get(2, TimeUnit.MINUTES)).isEqualTo(id.toString());
      assertThat(ProcessHandle.current().children()).hasSize(1);
    } finally {
      server.stop(0);
    }
    assertThat(ProcessHandle.current().children()).isEmpty();
  }

  @Test
  void aWrongBrokerStopsTheStart() {
    assertThatThrownBy(() -> start("pigeon://127.0.0.1"))
        .rootCause().hasMessageContainingAll("the relay exited", "pigeon");
  }

  @ParameterizedTest
  @ValueSource(strings = {"--postrider.relay.enabled=false", "--spring.datasource.url=jdbc:h2:mem:shop"})
  void startsNoRelay(String argument) {
    try (var context = start("stdout:", argument)) {
      assertThat(context.isRunning()).isTrue();
      assertThat(ProcessHandle.current().children()).isEmpty();
    }
  }

  private static ConfigurableApplicationContext start(String broker, String... arguments) {
    return new SpringApplicationBuilder(Application.class)
        .web(WebApplicationType.NONE)
        .properties("logging.level.root=warn", "postrider.flyway=true", "postrider.relay.broker=" + broker)
        .run(arguments);
  }
}
