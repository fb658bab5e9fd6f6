package io.github.postrider.spring;

import io.github.postrider.Event;
import io.github.postrider.Names;
import io.github.postrider.Outbox;
import java.io.IOException;
import java.util.EventObject;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;
import org.springframework.transaction.PlatformTransactionManager;

/**
 * Writes events in the current Spring transaction. It is safe for concurrent use.
 *
 * <p>Each method flushes JPA first, and throws {@code NoTransactionException} unless a writable transaction
 * is open on the outbox's database. After any other failure, the transaction can only roll back.
 *
 * <p>Do not write from a {@code @TransactionalEventListener}. Spring only logs an exception after the commit,
 * and it silently skips a {@code BEFORE_COMMIT} listener if no transaction is open, or if another such
 * listener has published the application event.
 */
public class SpringOutbox {
  private final PlatformTransactionManager manager;
  private final Storage.Writer writer;
  private final Names names;
  private final PayloadSerializer serializer;

  SpringOutbox(PlatformTransactionManager manager, Outbox writer, PayloadSerializer serializer) {
    this.manager = manager;
    this.writer = Storage.of(manager).writer(writer);
    names = writer.names();
    this.serializer = serializer;
  }

  /** Writes an object as JSON and returns the event id. The key is a string, number, UUID, ObjectId or enum. */
  public UUID write(String topic, Object key, String type, Object payload) {
    return writeObject(() -> Event.builder(topic).key(keyText(key)).type(type), payload);
  }

  /** Sets the builder's payload to an object's JSON, writes the event and returns its id. */
  public UUID write(Event.Builder event, Object payload) {
    return writeObject(() -> event, payload);
  }

  /** Writes an event and returns its id. */
  public UUID write(Event event) {
    return insert(() -> List.of(event)).getFirst();
  }

  /** Writes events in order and returns their ids. */
  public List<UUID> write(List<Event> events) {
    return insert(() -> events);
  }

  UUID writeObject(Supplier<Event.Builder> event, Object payload) {
    return insert(() -> List.of(withPayload(event.get(), payload))).getFirst();
  }

  Callable<List<Event>> reader() {
    return Storage.of(manager).reader(names);
  }

  static String keyText(@Nullable Object key) {
    if (key instanceof CharSequence || key instanceof Number || key instanceof UUID
        || (key != null && ObjectIds.isInstance(key))) {
      return key.toString();
    }
    if (key instanceof Enum<?> constant) {
      return constant.name();
    }
    throw new IllegalArgumentException(
        key == null
            ? "the key is null (hint: save the entity first, or use \"\" for an event without order)"
            : "the key is a " + key.getClass().getName() + " (hint: use a string, number, UUID or enum)");
  }

  private Event withPayload(Event.Builder event, @Nullable Object payload) {
    if (payload == null || payload instanceof CharSequence || payload instanceof byte[]) {
      throw new IllegalArgumentException(
          "the payload must be an object to serialize (hint: for text, bytes or a tombstone, write an Event"
              + " from Event.builder)");
    }
    if (payload instanceof EventObject) {
      throw new IllegalArgumentException(
          "serializing " + payload.getClass().getName() + " would publish its source, which can hold secrets"
              + " (hint: use a record, or a class that does not extend ApplicationEvent)");
    }
    try {
      return event.payload(serializer.serialize(payload)).build();
    } catch (IOException e) {
      throw new IllegalArgumentException("cannot serialize a " + payload.getClass().getName(), e);
    }
  }

  private List<UUID> insert(Supplier<List<Event>> events) {
    OpenTransaction transaction = OpenTransaction.require(manager);
    transaction.recordWrite();
    try {
      return writer.write(transaction, events);
    } catch (RuntimeException | Error e) {
      transaction.preventCommit();
      throw e;
    }
  }
}
