package io.github.postrider;

import static java.util.Objects.requireNonNullElse;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.function.Predicate;
import java.util.stream.Collectors;

/**
 * The events that a test has written since {@link Testing#watch}. A failed assertion throws {@link
 * AssertionError} and lists them. No relay may run on the database, because it would remove them.
 */
public class WrittenEvents {
  /** An option of a delivery. */
  public enum Delivery {
    /** Delivers all events a second time, as a relay may after a crash. */
    TWICE
  }

  /** The application's code for a webhook request. */
  @FunctionalInterface
  public interface Receiver {
    /** Handles the request, and returns the status of its response. */
    int receive(Map<String, String> headers, byte[] body) throws Exception;
  }

  private final Callable<List<Event>> outbox;
  private final List<Event> earlier;

  /** Watches the outbox that the function reads. */
  protected WrittenEvents(Callable<List<Event>> outbox) {
    this.outbox = outbox;
    earlier = unchecked(outbox);
  }

  /** Returns the events in their order. */
  public List<Event> all() {
    // An application that chooses its ids can write one again, so each earlier event hides only one.
    Map<String, Long> hidden = new HashMap<>();
    earlier.forEach(event -> hidden.merge(String.valueOf(event.id()), 1L, Long::sum));
    List<Event> events = new ArrayList<>();
    for (Event event : unchecked(outbox)) {
      if (hidden.merge(String.valueOf(event.id()), -1L, Long::sum) < 0) {
        events.add(event);
      }
    }
    return events;
  }

  /** Asserts that an event has this topic, and returns the first. */
  public Event assertWritten(String topic) {
    return expect(true, "of topic " + topic, event -> event.topic().equals(topic)).getFirst();
  }

  /** Asserts that an event has this topic, key and type, and returns the first. */
  public Event assertWritten(String topic, Object key, String type) {
    return expect(true, topic, key, type).getFirst();
  }

  /** Asserts that an event meets the condition, and returns the first. */
  public Event assertWritten(Predicate<Event> condition) {
    return expect(true, "for the condition", condition).getFirst();
  }

  /** Asserts that no event has this topic. */
  public void assertNotWritten(String topic) {
    expect(false, "of topic " + topic, event -> event.topic().equals(topic));
  }

  /** Asserts that no event has this topic, key and type. */
  public void assertNotWritten(String topic, Object key, String type) {
    expect(false, topic, key, type);
  }

  /** Asserts that no event meets the condition. */
  public void assertNotWritten(Predicate<Event> condition) {
    expect(false, "for the condition", condition);
  }

  /**
   * Passes the events to the receiver in order, as requests with the webhook's signature. It asserts that there
   * is an event, and that each status is a success. The receiver's unchecked exceptions propagate.
   */
  public void deliver(Webhook webhook, Receiver receiver, Delivery... options) {
    List<Event> events = all();
    if (events.isEmpty()) {
      throw new AssertionError("there is nothing to deliver, because no event was written");
    }
    int rounds = List.of(options).contains(Delivery.TWICE) ? 2 : 1;
    for (int round = 0; round < rounds; round++) {
      for (Event event : events) {
        Received received = Testing.received(event).withHeader("postrider-topic", event.topic());
        byte[] body = requireNonNullElse(event.payload(), new byte[0]);
        int status = unchecked(() -> receiver.receive(Testing.signedHeaders(received, webhook), body));
        if (status / 100 != 2) {
          throw new AssertionError("the receiver answered " + status + " to" + describe(event));
        }
      }
    }
  }

  /** Passes the events in order to the handler of a {@link Relay}, whose unchecked exceptions propagate. */
  public void deliver(Relay.Handler handler, Delivery... options) {
    Webhook webhook = Webhook.unsigned();
    deliver(webhook, (headers, body) -> {
      handler.handle(webhook.receive(headers, body));
      return 204;
    }, options);
  }

  private List<Event> expect(boolean present, String topic, Object key, String type) {
    List<String> wanted = List.of(topic, key instanceof Enum<?> constant ? constant.name() : key.toString(), type);
    return expect(present, "like " + wanted, event -> fields(event).equals(wanted));
  }

  private List<Event> expect(boolean present, String description, Predicate<Event> condition) {
    List<Event> events = all();
    List<Event> found = events.stream().filter(condition).toList();
    if (found.isEmpty() == present) {
      throw new AssertionError("expected " + (present ? "an" : "no") + " event " + description + ", but found "
          + found.size() + " among the " + events.size() + " written"
          + events.stream().map(WrittenEvents::describe).collect(Collectors.joining()));
    }
    return found;
  }

  private static List<String> fields(Event event) {
    return List.of(event.topic(), event.key(), event.type());
  }

  private static String describe(Event event) {
    return "\n  " + fields(event) + " %.200s".formatted(event.text());
  }

  private static <T> T unchecked(Callable<T> work) {
    try {
      return work.call();
    } catch (RuntimeException e) {
      throw e;
    } catch (Exception e) {
      throw new PostriderException(e.toString(), e);
    }
  }
}
