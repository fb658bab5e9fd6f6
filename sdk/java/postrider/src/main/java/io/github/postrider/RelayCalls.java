package io.github.postrider;

import static java.util.stream.Collectors.joining;

import io.github.postrider.RelayFrames.Sender;
import java.io.IOException;
import java.io.InputStream;
import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * Calls a handler for the events that its relay sends, and tells the relay how each call has ended.
 *
 * <p>The relay limits the calls and watches their time. A call can outlive its relay, so the next relay learns
 * which ones still run, and gets their outcomes.
 */
final class RelayCalls implements AutoCloseable {
  private final Relay.Handler handler;
  private final int concurrency;
  private final String typesField;
  private final ExecutorService threads = Executors.newCachedThreadPool(task -> Relay.daemon("postrider-handler", task));
  private final Set<Thread> inHandler = ConcurrentHashMap.newKeySet();
  private final Set<String> running = new HashSet<>();
  private final Map<String, Outcome> unsent = new HashMap<>(); // Their calls have ended between two relays.
  private @Nullable Sender relay;

  RelayCalls(Relay.Handler handler, int concurrency) {
    this.handler = handler;
    this.concurrency = concurrency;
    typesField = handler instanceof Handlers table ? ",\"types\":" + table.toJson() : "";
  }

  /** How a call has ended. An exception's message could quote the event, so only the log gets it. */
  record Outcome(String kind, String exception, long delaySeconds, boolean timeout, boolean guess) {
    Outcome(String kind) {
      this(kind, "", 0, false, false);
    }

    String head(String call) {
      return "{\"kind\":" + Json.quote(kind) + ",\"call\":" + Json.quote(call)
          + ",\"class\":" + Json.quote(exception) + ",\"delay\":" + delaySeconds
          + (guess ? ",\"guess\":true" : "")
          + (timeout ? ",\"timeout\":true}" : "}");
    }
  }

  /** Begins the stream of a new relay, after the output of the last has ended. */
  synchronized void attach(Sender next) {
    next.send("{\"kind\":\"start\",\"concurrency\":" + concurrency
        + ",\"running\":" + running.stream().map(Json::quote).collect(joining(",", "[", "]")) + typesField + "}");
    unsent.forEach((call, outcome) -> next.send(outcome.head(call)));
    running.removeAll(unsent.keySet());
    unsent.clear();
    relay = next;
  }

  /** Keeps further outcomes for the next relay, because the output of this one has ended. */
  synchronized void detach() {
    relay = null;
  }

  /** Begins a call for each event in a relay's output, and passes on the lines that the relay prints. */
  void serve(InputStream output, Consumer<String> print) throws IOException {
    for (var frame = RelayFrames.read(output); frame != null; frame = RelayFrames.read(output)) {
      switch (frame) {
        case RelayFrames.Call call -> begin(call);
        case RelayFrames.Output(String text) -> text.lines().forEach(print);
        case RelayFrames.Timeout _ -> {} // The call runs on, and its outcome is still sent.
      }
    }
  }

  /** Reports whether the current thread runs the handler. */
  boolean isInHandler() {
    return inHandler.contains(Thread.currentThread());
  }

  /** Interrupts the calls that no relay awaits any more. */
  @Override
  public synchronized void close() {
    threads.shutdownNow();
  }

  private synchronized void begin(RelayFrames.Call call) {
    if (!threads.isShutdown()) {
      threads.execute(() -> run(call)); // First, because it throws if no thread is left.
      running.add(call.name());
    }
  }

  private void run(RelayFrames.Call call) {
    var outcome = new Outcome("failed"); // If even the log throws, the call must not keep its place.
    try {
      outcome = handle(call.event());
    } finally {
      Sender current = end(call.name(), outcome);
      if (current != null) {
        current.send(outcome.head(call.name()));
      }
    }
  }

  /** Returns the relay that awaits the call's outcome, or keeps that for the next relay. */
  private synchronized @Nullable Sender end(String call, Outcome outcome) {
    if (relay == null) {
      unsent.put(call, outcome);
    } else {
      running.remove(call);
    }
    return relay;
  }

  private Outcome handle(Received event) {
    if (event.isTask()) {
      Relay.LOG.log(Level.WARNING, "event " + event.id() + " waits for a forwarder of Celery or BullMQ");
      return new Outcome("unforwarded");
    }
    inHandler.add(Thread.currentThread());
    try {
      handler.handle(event);
      return new Outcome("delivered");
    } catch (Throwable failure) {
      return failed(event.id(), failure);
    } finally {
      inHandler.remove(Thread.currentThread());
    }
  }

  // An exception means the same here as in a webhook, except that the relay has a rule of its own for a timeout.
  static Outcome failed(String id, Throwable failure) {
    FailureResponse response = FailureResponse.of(failure);
    String exception = failure.getClass().getName();
    boolean timeout = Outages.timedOut(failure);
    if (response.status() == 503 || timeout) {
      Relay.LOG.log(Level.WARNING, "event " + id + " will be retried: " + failure);
      long delay = Long.parseLong(response.headers().getOrDefault("Retry-After", "0"));
      boolean guess = !timeout && response.headers().containsValue("guess");
      return new Outcome("retry_later", exception, delay, timeout, guess);
    }
    Relay.LOG.log(Level.ERROR, "event " + id + " failed", failure);
    return new Outcome(response.status() == 413 ? "never_retry" : "failed", exception, 0, false, false);
  }
}
