package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;
import static java.util.stream.Collectors.joining;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * A relay's handler that chooses another by the event's type, and fails for other types.
 *
 * <p>In a type, * matches any text. An exact type wins over patterns, a longer pattern over a shorter one, and
 * otherwise the first. Register all types before the relay starts.
 */
public final class Handlers implements Relay.Handler {
  private final Map<String, Rule> rules = new LinkedHashMap<>();
  private final List<Rule> patterns = new ArrayList<>();
  private final Class<?> owner;

  /** Makes an empty table. By default, a relay names it after the class that calls this constructor. */
  public Handlers() {
    owner = StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE).getCallerClass();
  }

  private record Rule(String type, Relay.Handler handler, boolean ignored) {}

  private static final class UnknownTypeException extends RuntimeException {
    private static final long serialVersionUID = 1;

    UnknownTypeException(String type) {
      super("no handler for event type " + Json.quote(type) + " (hint: register one, or ignore the type)");
    }
  }

  /** Registers the handler for a type or a pattern. */
  public Handlers on(String type, Relay.Handler handler) {
    add(new Rule(type, requireNonNull(handler, "handler is null"), false));
    return this;
  }

  /** Counts events of these types or patterns as delivered, unless another running instance handles them. */
  public Handlers ignore(String... types) {
    for (String type : types) {
      add(new Rule(type, event -> {}, true));
    }
    return this;
  }

  @Override
  public void handle(Received event) throws Exception {
    find(event.type()).handler().handle(event);
  }

  /** Returns the class that has made this table, after which a relay names it. */
  public Class<?> owner() {
    return owner;
  }

  /** Returns the rules as the relay reads them. */
  synchronized String toJson() {
    if (rules.isEmpty()) {
      throw new IllegalStateException("the table of handlers is empty (hint: register them before the relay starts)");
    }
    return rules.values().stream()
        .map(rule -> "{\"type\":" + Json.quote(rule.type()) + ",\"ignored\":" + rule.ignored() + "}")
        .collect(joining(",", "[", "]"));
  }

  private synchronized void add(Rule rule) {
    if (rules.putIfAbsent(requireNonNull(rule.type(), "type is null"), rule) != null) {
      throw new IllegalArgumentException("event type " + Json.quote(rule.type()) + " is registered twice");
    }
    if (rule.type().contains("*")) {
      patterns.add(rule);
      patterns.sort(Comparator.comparingInt(pattern -> -pattern.type().getBytes(UTF_8).length));
    }
  }

  private synchronized Rule find(String type) {
    Rule exact = rules.get(type);
    if (exact != null) {
      return exact;
    }
    return patterns.stream().filter(pattern -> matches(pattern.type(), type)).findFirst()
        .orElseThrow(() -> new UnknownTypeException(type));
  }

  private static boolean matches(String pattern, String type) {
    String[] pieces = pattern.split("\\*", -1);
    if (!type.startsWith(pieces[0])) {
      return false;
    }
    String rest = type.substring(pieces[0].length());
    for (int i = 1; i < pieces.length - 1; i++) {
      int at = rest.indexOf(pieces[i]);
      if (at < 0) {
        return false;
      }
      rest = rest.substring(at + pieces[i].length());
    }
    return rest.endsWith(pieces[pieces.length - 1]);
  }
}
