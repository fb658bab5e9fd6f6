package io.github.postrider;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import org.jspecify.annotations.Nullable;

/** Decodes the formats "cloudevents" and "structured". It follows Go's wire.Decode. */
final class CloudEvents {
  private static final List<String> REQUIRED = List.of("specversion", "id", "source", "type");
  private static final List<String> TRACE = List.of("traceparent", "tracestate");
  private static final Set<String> ATTRIBUTES = Set.of("specversion", "id", "source", "type", "traceparent",
      "tracestate", "subject", "time", "generation", "dataschemaversion", "subjectversion", "outboxtopic");
  private static final String MODE = "postrider-content-mode";

  private final Map<String, String> attributes = new HashMap<>();
  private final Map<String, String> headers = new HashMap<>();

  private CloudEvents() {}

  static Received decode(
      String topic, Map<String, String> headers, String contentType, byte @Nullable [] body) {
    var message = new CloudEvents();
    headers.forEach(message::add);
    byte[] bytes = body == null ? new byte[0] : body;
    if (contentType.split(";", 2)[0].trim().equalsIgnoreCase("application/cloudevents+json")) {
      if (!message.attributes.keySet().containsAll(REQUIRED) || "structured".equals(headers.get(MODE))) {
        return message.envelope(topic, bytes);
      }
      // The writer's payload can itself be an envelope. The headers then describe another event.
      Received repeated = message.repeatedEnvelope(topic, bytes);
      if (repeated != null) {
        return repeated;
      }
    }
    return message.event(topic, contentType, bytes.length == 0 && contentType.isEmpty() ? null : bytes);
  }

  private void add(String name, String value) {
    String lower = Texts.lower(name);
    if (lower.startsWith("ce-") && ATTRIBUTES.contains(lower.substring(3))) {
      attributes.put(lower.substring(3), value);
    } else {
      headers.put(name, value);
    }
  }

  private Received event(String topic, String contentType, byte @Nullable [] payload) {
    String id = attributes.getOrDefault("id", "");
    if (!"1.0".equals(attributes.get("specversion")) || id.isEmpty()) {
      throw new DecodeException("the message is not a CloudEvent of version 1.0 with an id");
    }
    String problem = Texts.problem(id, Inbox.MAX_IDENTITY);
    if (problem != null) {
      throw new DecodeException("an inbox cannot hold the message's id: " + problem);
    }
    for (String name : TRACE) {
      if (attributes.containsKey(name) && headers.getOrDefault(name, "").isEmpty()) {
        headers.put(name, attributes.get(name));
      }
    }
    String origin = topic.isEmpty() ? headers.getOrDefault("postrider-topic", "") : topic;
    return new Received(origin, attributes, headers, contentType, payload);
  }

  /** Returns the envelope's event if the headers describe the same event, and otherwise null. */
  private @Nullable Received repeatedEnvelope(String topic, byte[] body) {
    Received inner;
    try {
      inner = envelope(topic, body);
    } catch (DecodeException e) {
      return null;
    }
    var outer = new Received(topic, attributes, Map.of(), "", null);
    boolean same = outer.id().equals(inner.id())
        && outer.source().equals(inner.source())
        && outer.type().equals(inner.type())
        && attributes.getOrDefault("subject", inner.key()).equals(inner.key())
        && (outer.created() == null || Objects.equals(outer.created(), inner.created()));
    return same ? inner : null;
  }

  private Received envelope(String topic, byte[] body) {
    var inner = new CloudEvents();
    inner.headers.putAll(headers);
    inner.headers.remove(MODE, "structured");
    String contentType = "";
    byte[] payload = null;
    try {
      for (var member : Json.of(body).members().entrySet()) {
        Json value = member.getValue();
        switch (member.getKey()) {
          case "data" -> payload = value.bytes();
          case "data_base64" -> payload = Texts.fromBase64(value.isNull() ? "" : value.string());
          case "datacontenttype" -> contentType = value.isNull() ? "" : value.string();
          default -> {
            String text = value.scalar();
            if (text != null) {
              inner.add("ce-" + member.getKey(), text);
            }
          }
        }
      }
    } catch (IllegalArgumentException e) {
      throw new DecodeException("the body of " + body.length + " bytes is not a CloudEvents envelope", e);
    }
    return inner.event(topic, contentType, payload);
  }
}
