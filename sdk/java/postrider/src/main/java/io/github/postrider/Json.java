package io.github.postrider;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import org.jspecify.annotations.Nullable;

/**
 * A JSON value that keeps its exact bytes, because a payload inside an envelope must arrive unchanged. A
 * method throws IllegalArgumentException if the value is malformed or of another type.
 */
final class Json {
  // One character for each byte, with the whitespace around the value.
  private final String raw;

  private Json(String raw) {
    this.raw = raw;
  }

  static Json of(byte[] bytes) {
    return new Json(new String(bytes, ISO_8859_1));
  }

  static Json of(String text) {
    return of(text.getBytes(UTF_8));
  }

  byte[] bytes() {
    return raw.getBytes(ISO_8859_1);
  }

  boolean isNull() {
    return raw.trim().equals("null");
  }

  String string() {
    return new JsonScanner(raw).string();
  }

  /** Returns the text of a string, a number or a boolean, and null for any other value. */
  @Nullable String scalar() {
    return switch (raw.trim().charAt(0)) {
      case '"' -> string();
      case '{', '[', 'n' -> null;
      default -> raw.trim();
    };
  }

  /** Returns the members of an object. Of two with one name, the later counts. */
  Map<String, Json> members() {
    Map<String, Json> members = new LinkedHashMap<>();
    var scanner = new JsonScanner(raw);
    scanner.expect('{');
    if (!scanner.accept('}')) {
      do {
        members.put(scanner.name(), new Json(scanner.value()));
      } while (scanner.accept(','));
      scanner.expect('}');
    }
    scanner.expectEnd();
    return members;
  }

  /** Returns the elements of an array. */
  List<Json> elements() {
    List<Json> elements = new ArrayList<>();
    var scanner = new JsonScanner(raw);
    scanner.expect('[');
    if (!scanner.accept(']')) {
      do {
        elements.add(new Json(scanner.value()));
      } while (scanner.accept(','));
      scanner.expect(']');
    }
    scanner.expectEnd();
    return elements;
  }

  /** Returns a member of an object, or JSON's null if there is none. */
  Json member(String name) {
    return members().getOrDefault(name, new Json("null"));
  }

  /** Returns the members of an object that has only strings. */
  Map<String, String> strings() {
    Map<String, String> strings = new HashMap<>();
    members().forEach((name, value) -> strings.put(name, value.string()));
    return strings;
  }

  static String write(Map<String, String> strings) {
    var object = new StringJoiner(",", "{", "}");
    strings.forEach((name, value) -> object.add(quote(name) + ":" + quote(value)));
    return object.toString();
  }

  /** Returns a JSON string in ASCII, which passes through a connection of any character set. */
  static String quote(String text) {
    var out = new StringBuilder(text.length() + 2).append('"');
    for (int i = 0; i < text.length(); i++) {
      char c = text.charAt(i);
      if (c == '"' || c == '\\') {
        out.append('\\').append(c);
      } else if (c < ' ' || c > '~') {
        out.append("\\u").append(HexFormat.of().toHexDigits(c));
      } else {
        out.append(c);
      }
    }
    return out.append('"').toString();
  }
}
