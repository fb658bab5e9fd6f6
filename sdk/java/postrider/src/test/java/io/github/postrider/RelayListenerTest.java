package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.io.IOException;
import java.net.URI;
import java.net.URLDecoder;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;

class RelayListenerTest {
  private static final HttpClient CLIENT = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

  private final List<String> handled = new CopyOnWriteArrayList<>();
  private final RelayListener listener;
  private final String secret;

  RelayListenerTest() throws IOException {
    listener = new RelayListener(event -> {
      handled.add(event.topic());
      switch (event.text()) {
        case "never" -> throw new NeverRetryException("no such order");
        case "later" -> throw new RetryLaterException("busy", Duration.ofSeconds(7));
        case "error" -> throw new StackOverflowError();
        case "signature" -> throw new WebhookSignatureException("of another webhook");
        case "interrupt" -> Thread.currentThread().interrupt();
        default -> {}
      }
    }, new RelayCalls(1, Duration.ofMinutes(5)));
    secret = secretOf(listener);
  }

  @AfterEach
  void close() {
    listener.close();
  }

  @TestFactory
  Stream<DynamicTest> receipts() throws IOException {
    return Vectors.each("receipts", vector -> {
      String receipt = Webhook.signed(vector.get("secret").asText())
          .receipt(vector.get("id").asText(), vector.get("timestamp").asText(), vector.get("status").asInt());
      assertEquals(vector.get("valid").asBoolean(), receipt.equals(vector.get("receipt").asText()));
    });
  }

  @Test
  void eachOutcomeHasAReceipt() throws Exception {
    var statuses = Map.of("ok", 204, "interrupt", 204, "never", 413, "later", 503, "error", 500, "signature", 500);
    for (var outcome : statuses.entrySet()) {
      Map<String, String> headers = signed(outcome.getKey(), secret);
      HttpResponse<Void> response = post(address(), headers, outcome.getKey());
      assertEquals(outcome.getValue(), response.statusCode(), outcome.getKey());
      assertEquals(
          Webhook.signed(secret).receipt(headers.get(Webhook.ID), headers.get(Webhook.TIMESTAMP), outcome.getValue()),
          receipt(response));
      assertEquals(outcome.getValue() == 503 ? List.of("7") : List.of(), response.headers().allValues("Retry-After"));
    }
  }

  @Test
  void aSignedRequestThatIsNoEventFailsWithAReceipt() throws Exception {
    Map<String, String> headers = signed("ok", secret);
    headers.keySet().removeIf(name -> name.startsWith("ce-"));
    HttpResponse<Void> response = post(address(), headers, "ok");
    assertEquals(500, response.statusCode());
    assertNotEquals(null, receipt(response));
    assertEquals(List.of(), handled);
  }

  @Test
  void onlyItsOwnRelayReachesTheHandler() throws Exception {
    try (var other = new RelayListener(event -> {}, new RelayCalls(1, Duration.ofMinutes(5)))) {
      for (var response : List.of(
          post(address(), Map.of(), "ok"),
          post(address(), signed("ok", secretOf(other)), "ok"),
          post(address(), signed("ok", secret), "changed"),
          post(address().resolve("/orders"), signed("ok", secret), "ok"),
          post(address().resolve("/" + "0".repeat(32) + "/orders"), signed("ok", secret), "ok"))) {
        assertEquals(401, response.statusCode());
        assertNull(receipt(response));
      }
    }
    assertEquals(List.of(), handled);
    assertEquals(204, post(address(), signed("ok", secret), "ok").statusCode());
    assertEquals(List.of("orders"), handled);
  }

  private URI address() {
    return URI.create(listener.url().replaceFirst("\\{destination}.*", "orders"));
  }

  private static String secretOf(RelayListener listener) {
    return URLDecoder.decode(listener.url().replaceFirst(".*secret=", ""), UTF_8);
  }

  private static Map<String, String> signed(String payload, String secret) {
    return Testing.webhookHeaders(Testing.received(Event.builder("orders").payload(payload).build()), secret);
  }

  private static String receipt(HttpResponse<Void> response) {
    return response.headers().firstValue("postrider-receipt").orElse(null);
  }

  private static HttpResponse<Void> post(URI address, Map<String, String> headers, String body) throws Exception {
    var request = HttpRequest.newBuilder(address).POST(HttpRequest.BodyPublishers.ofString(body));
    headers.forEach(request::header);
    return CLIENT.send(request.build(), HttpResponse.BodyHandlers.discarding());
  }
}
