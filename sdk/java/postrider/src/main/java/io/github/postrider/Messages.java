package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNullElse;

import java.util.Date;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/**
 * Decodes the messages of brokers. Each method undoes what its protocol does to an event, and throws {@link
 * DecodeException} for a message that is not an event. For HTTP, see {@link Webhook}.
 */
public final class Messages {
  static final String ENCODED = "postrider-encoded";
  static final String CONTENT_TYPE = "content-type";

  private Messages() {}

  /** Decodes a message whose attributes are plain text in headers that begin with "ce-". */
  public static Received decode(
      String topic, Map<String, String> headers, @Nullable String contentType, byte @Nullable [] body) {
    return CloudEvents.decode(topic, headers, contentType == null ? "" : contentType, body);
  }

  /** Decodes a Kafka record. Read its value with the ByteArrayDeserializer. */
  public static Received fromKafka(String topic, Map<String, byte[]> headers, byte @Nullable [] value) {
    Map<String, String> plain = new HashMap<>();
    headers.forEach((name, v) -> plain.put(attribute(name, "ce_"), v == null ? "" : Texts.decode(v)));
    String contentType = plain.remove(CONTENT_TYPE);
    return decode(topic, plain, contentType, value);
  }

  /** Decodes a NATS message. */
  public static Received fromNats(
      String subject, @Nullable Map<String, List<String>> headers, byte @Nullable [] data) {
    Map<String, String> first = new HashMap<>();
    if (headers != null) {
      headers.forEach((name, values) -> {
        if (!name.startsWith("Nats-") && !values.isEmpty()) {
          first.put(name, values.getFirst());
        }
      });
    }
    return fromPercentEncoded(subject, first, data);
  }

  /** Decodes a RabbitMQ message from the headers and the content type of its properties. */
  public static Received fromRabbitMq(
      String topic, @Nullable Map<String, Object> headers, @Nullable String contentType, byte[] body) {
    Map<String, String> plain = new HashMap<>();
    if (headers != null) {
      headers.forEach((name, value) -> {
        String text = amqpText(value);
        if (text != null) {
          plain.put(attribute(attribute(name, "cloudEvents_"), "cloudEvents:"), text);
        }
      });
    }
    return decode(topic, plain, contentType, body);
  }

  /** Returns null for a value that is not a text, such as the server's x-death. */
  private static @Nullable String amqpText(@Nullable Object value) {
    if (value == null || value instanceof Number || value instanceof Boolean || value instanceof Date
        || value instanceof List || value instanceof Map) {
      return null;
    }
    // RabbitMQ's client gives a text as its own type LongString.
    return value instanceof byte[] bytes ? Texts.decode(bytes) : value.toString();
  }

  /** Decodes an SQS message from the string values of all its attributes. It unwraps SNS notifications. */
  public static Received fromSqs(String topic, Map<String, String> attributes, String body) {
    try {
      if (!attributes.isEmpty() || !"Notification".equals(Json.of(body).member("Type").scalar())) {
        return fromAws(topic, new HashMap<>(attributes), body);
      }
      Json notification = Json.of(body);
      Map<String, String> inner = new HashMap<>();
      notification.member("MessageAttributes").members()
          .forEach((name, attribute) -> inner.put(name, attribute.member("Value").string()));
      return fromAws(topic, inner, notification.member("Message").string());
    } catch (IllegalArgumentException e) {
      throw new DecodeException("the message is not in Postrider's layout for SQS"
          + " (hint: receive with messageAttributeNames(\"All\"))", e);
    }
  }

  private static Received fromAws(String topic, Map<String, String> headers, String text) {
    headers.values().removeIf(Objects::isNull); // A binary attribute has no string value.
    byte[] body = switch (requireNonNullElse(headers.remove("postrider-body"), "")) {
      case "" -> text.getBytes(UTF_8);
      case "base64" -> Texts.fromBase64(text);
      case "empty", "null" -> new byte[0];
      default -> throw new IllegalArgumentException("unknown value of postrider-body");
    };
    String overflow = headers.remove("postrider-headers");
    if (overflow != null) {
      Json.of(overflow).strings().forEach(headers::putIfAbsent);
    }
    String contentType = headers.remove(CONTENT_TYPE);
    return decode(topic, headers, contentType, body);
  }

  /** Decodes a message of NATS or HTTP, where the attributes and the listed headers are percent-encoded. */
  static Received fromPercentEncoded(String topic, Map<String, String> given, byte @Nullable [] body) {
    Set<String> encoded = given.entrySet().stream()
        .filter(header -> header.getKey().equalsIgnoreCase(ENCODED))
        .flatMap(header -> Stream.of(Texts.lower(header.getValue()).split(",", -1)))
        .map(String::trim)
        .collect(Collectors.toSet());
    Map<String, String> headers = new HashMap<>();
    given.forEach((name, value) -> {
      String lower = Texts.lower(name);
      if (lower.startsWith("ce-")) {
        headers.put(lower, Texts.percentDecode(value));
      } else if (!lower.equals(ENCODED)) {
        String text = encoded.contains(lower) ? Texts.percentDecode(value) : value;
        headers.put(lower.equals(CONTENT_TYPE) ? lower : name, text);
      }
    });
    String contentType = requireNonNullElse(headers.remove(CONTENT_TYPE), "");
    if (headers.containsKey("ce-specversion")) {
      headers.remove("ce-datacontenttype", contentType);
      if (contentType.isEmpty()) {
        contentType = headers.getOrDefault("ce-datacontenttype", "");
      }
    }
    return decode(topic, headers, contentType, body);
  }

  private static String attribute(String name, String prefix) {
    return name.startsWith(prefix) ? "ce-" + name.substring(prefix.length()) : name;
  }
}
