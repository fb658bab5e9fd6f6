package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import io.github.postrider.RelayCalls.Answer;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.net.InetSocketAddress;
import java.net.URLEncoder;
import java.security.MessageDigest;
import java.security.SecureRandom;
import java.util.Base64;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.Supplier;

/**
 * The private HTTP server through which a relay calls the application's handler.
 *
 * <p>Any local program can reach the port, or take it once this server is gone. So both sides prove that they
 * hold a new random secret: the relay signs each request, and this server gives a receipt with each answer.
 * The signature covers the body, so a random path keeps others from filling the heap before it is checked.
 */
final class RelayListener implements AutoCloseable {
  private static final String HOST = "127.0.0.1";
  private static final SecureRandom RANDOM = new SecureRandom();

  private final String secret = "whsec_" + Base64.getEncoder().encodeToString(random(32));
  private final String path = "/" + HexFormat.of().formatHex(random(16)) + "/";
  private final Webhook webhook = Webhook.signed(secret);
  // The relay limits the number of concurrent requests, and RelayCalls that of the calls that outlast theirs.
  private final ExecutorService threads = Executors.newCachedThreadPool(task -> Relay.daemon("postrider-handler", task));
  private final Set<Thread> inHandler = ConcurrentHashMap.newKeySet();
  private final Relay.Handler handler;
  private final RelayCalls calls;
  private final HttpServer server;

  @SuppressWarnings("AddressSelection") // The host is an address, which the relay's URL repeats.
  RelayListener(Relay.Handler handler, RelayCalls calls) throws IOException {
    this.calls = calls;
    this.handler = handler;
    server = HttpServer.create(new InetSocketAddress(HOST, 0), 0);
    server.setExecutor(threads);
    server.createContext("/", this::serve);
    server.start();
  }

  /** Returns the URL of the relay's broker, which contains the secret. Its path carries each event's topic. */
  String url() {
    return "http://" + HOST + ":" + server.getAddress().getPort() + path + "{destination}?allow_private=" + HOST
        + "&receipt=true&reject_statuses=500&suspect_unanswered=true&secret=" + URLEncoder.encode(secret, UTF_8);
  }

  /** Reports whether the current thread runs the handler. */
  boolean isInHandler() {
    return inHandler.contains(Thread.currentThread());
  }

  /** Closes the port, and interrupts the handlers whose answers the relay no longer awaits. */
  @Override
  public void close() {
    server.stop(0);
    threads.shutdownNow();
  }

  private void serve(HttpExchange exchange) throws IOException {
    try (exchange) {
      exchange.sendResponseHeaders(answer(exchange), -1);
    }
  }

  private int answer(HttpExchange exchange) throws IOException {
    if (!exchange.getRequestMethod().equals("POST")) {
      return 405; // The relay checks the port with HEAD.
    }
    String target = exchange.getRequestURI().getPath();
    if (target.length() < path.length()
        || !MessageDigest.isEqual(path.getBytes(UTF_8), target.substring(0, path.length()).getBytes(UTF_8))) {
      return 401;
    }
    Map<String, String> headers = new HashMap<>();
    exchange.getRequestHeaders().forEach((name, values) -> headers.put(Texts.lower(name), values.get(0)));
    byte[] body = exchange.getRequestBody().readAllBytes();
    try {
      webhook.verify(headers, body, null);
    } catch (WebhookSignatureException e) {
      return 401;
    }
    String id = headers.getOrDefault(Webhook.ID, "");
    // The relay escapes a topic once for the route's destination, and again for the URL.
    Answer answer = answerEvent(id,
        () -> webhook.receive(headers, body).withTopic(Texts.percentDecode(target.substring(path.length()))));
    int status = answer.status();
    answer.headers().forEach(exchange.getResponseHeaders()::set);
    exchange.getResponseHeaders()
        .set("postrider-receipt", webhook.receipt(id, headers.getOrDefault(Webhook.TIMESTAMP, ""), status));
    return status;
  }

  private Answer answerEvent(String id, Supplier<Received> decode) {
    try {
      Received event = decode.get();
      return calls.answer(event, () -> call(event));
    } catch (InterruptedException closing) {
      return new Answer(503, Map.of());
    } catch (RuntimeException failure) {
      return failed(id, failure);
    }
  }

  private Answer call(Received event) {
    if (event.isTask()) {
      Relay.LOG.log(Level.WARNING, "event " + event.id() + " waits for a forwarder of Celery or BullMQ");
      return new Answer(503, Map.of("Postrider-Retry", "unforwarded"));
    }
    inHandler.add(Thread.currentThread());
    try {
      handler.handle(event);
      return new Answer(204, Map.of());
    } catch (Throwable failure) {
      return failed(event.id(), failure);
    } finally {
      inHandler.remove(Thread.currentThread());
      Thread.interrupted(); // If the handler left this flag set, writing the answer would close the connection.
    }
  }

  private static Answer failed(String id, Throwable failure) {
    FailureResponse response = FailureResponse.of(failure);
    if (response.status() == 503) {
      Relay.LOG.log(Level.WARNING, "event " + id + " will be retried: " + failure);
    } else {
      Relay.LOG.log(Level.ERROR, "event " + id + " failed", failure);
    }
    return new Answer(response.status(), response.headers());
  }

  private static byte[] random(int length) {
    byte[] bytes = new byte[length];
    RANDOM.nextBytes(bytes);
    return bytes;
  }
}
