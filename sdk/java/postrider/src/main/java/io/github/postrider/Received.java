package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import java.time.Instant;
import java.time.OffsetDateTime;
import java.time.format.DateTimeParseException;
import java.util.HashMap;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/** A received event. It is immutable. A text that the message lacks is empty, and a number is 0. */
public final class Received {
  private final String topic;
  private final Map<String, String> attributes;
  private final Map<String, String> headers;
  private final String contentType;
  private final byte @Nullable [] payload;
  private final Attempt attempt;

  record Attempt(int number, boolean last) {}

  /** Takes the CloudEvents attributes by their names without a prefix. */
  Received(String topic, Map<String, String> attributes, Map<String, String> headers, String contentType,
      byte @Nullable [] payload) {
    this(topic, attributes, headers, contentType, payload, new Attempt(0, false));
  }

  Received(String topic, Map<String, String> attributes, Map<String, String> headers, String contentType,
      byte @Nullable [] payload, Attempt attempt) {
    this.attempt = attempt;
    this.topic = requireNonNull(topic, "topic is null");
    this.attributes = Map.copyOf(attributes);
    this.headers = Map.copyOf(headers);
    this.contentType = contentType;
    this.payload = payload == null ? null : payload.clone();
  }

  /** Returns the event's identity. It is the same in each redelivery and replay. */
  public String id() {
    return attribute("id");
  }

  public String source() {
    return attribute("source");
  }

  String qualifiedId() {
    return source() + " " + id();
  }

  Received withHeader(String name, String value) {
    Map<String, String> all = new HashMap<>(headers);
    all.put(name, value);
    return new Received(topic, attributes, all, contentType, payload, attempt);
  }

  /** Returns where the message came from. It is empty for a webhook request of a relay. */
  public String topic() {
    return topic;
  }

  /** Returns this event with another topic. An inbox keeps subject versions by topic and key. */
  public Received withTopic(String topic) {
    return new Received(topic, attributes, headers, contentType, payload, attempt);
  }

  public String key() {
    return attribute("subject");
  }

  /** Returns the event's type, or the writer's topic if the writer gave no type. */
  public String type() {
    return attribute("type");
  }

  /** Returns a copy of the bytes that were written, or null for a tombstone. */
  public byte @Nullable [] payload() {
    return payload == null ? null : payload.clone();
  }

  /** Returns the payload read as UTF-8, or null for a tombstone. */
  public @Nullable String text() {
    return payload == null ? null : new String(payload, UTF_8);
  }

  public String contentType() {
    return contentType;
  }

  /** Returns the writer's headers, with {@code traceparent} if there was a trace. */
  public Map<String, String> headers() {
    return headers;
  }

  public int schemaVersion() {
    return intAttribute("dataschemaversion");
  }

  public long subjectVersion() {
    return longAttribute("subjectversion");
  }

  /** Returns when the event was written, or null if the message does not say. */
  public @Nullable Instant created() {
    try {
      return OffsetDateTime.parse(attribute("time").replaceFirst("[.,](\\d{1,9})\\d*", ".$1")).toInstant();
    } catch (DateTimeParseException e) {
      return null;
    }
  }

  /** Returns how often an operator has replayed the event. */
  public int generation() {
    return intAttribute("generation");
  }

  /** Returns the number of this attempt, from 1. It is 0 unless a {@link Relay} calls the handler. */
  public int attempt() {
    return attempt.number();
  }

  /** Reports whether that relay gives the event up if this attempt fails. */
  public boolean lastAttempt() {
    return attempt.last();
  }

  /** Reports whether this is a Celery task or a BullMQ job, which only its forwarder may acknowledge. */
  public boolean isTask() {
    return contentType.startsWith("application/vnd.celery.") || type().equals("bullmq.job");
  }

  /** Leaves out the key, the headers and the payload, which can hold personal data. */
  @Override
  public String toString() {
    return "Received[id=" + id() + ", topic=" + topic + ", type=" + type() + "]";
  }

  Map<String, String> attributes() {
    return attributes;
  }

  private String attribute(String name) {
    return attributes.getOrDefault(name, "");
  }

  private long longAttribute(String name) {
    try {
      return Long.parseLong(attributes.getOrDefault(name, "0"));
    } catch (NumberFormatException e) {
      return 0;
    }
  }

  private int intAttribute(String name) {
    long number = longAttribute(name);
    return number == (int) number ? (int) number : 0;
  }
}
