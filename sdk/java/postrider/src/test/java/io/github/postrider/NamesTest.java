package io.github.postrider;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Locale;
import java.util.UUID;
import java.util.function.Function;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

class NamesTest {
  @TestFactory
  Stream<DynamicTest> nameVectors() throws IOException {
    return Vectors.each("names", vector -> {
      if (vector.hasNonNull("error")) {
        Vectors.assertRefused(vector.get("error"), () -> render(vector, "outbox"));
        return;
      }
      for (String token : List.of("outbox", "inbox")) {
        String rendered = render(vector, token);
        vector.optional(token).ifPresent(want -> assertEquals(Vectors.text(want), rendered));
      }
    });
  }

  private static String render(JsonNode vector, String token) {
    Function<String, String> name = field -> Vectors.text(vector.get("names").path(field));
    SqlDialect dialect = SqlDialect.valueOf(vector.get("dialect").asText().toUpperCase(Locale.ROOT));
    return new Names(name.apply("schema"), name.apply("table"), name.apply("prefix"), name.apply("inbox"))
        .expand(dialect, "{{" + token + "}}");
  }

  @Test
  void derivedNamesAreThoseOfTheGoModule() throws IOException {
    assertEquals(goList("nameTails"), Names.TAILS);
    assertEquals(goList("inboxTails"), Names.INBOX_TAILS);
  }

  private static List<String> goList(String variable) throws IOException {
    String source = Files.readString(Path.of("../../../outbox/names_rules.go"));
    String list = source.split("var " + variable, 2)[1].split("}", 2)[0];
    return Pattern.compile("\"(\\w+)\"").matcher(list).results().map(match -> match.group(1)).toList();
  }

  @ParameterizedTest
  @MethodSource("io.github.postrider.Database#all")
  void unusualNamesWork(Database database) throws SQLException {
    var names = new Names("", "My \"`events? $1", "shop", "Seen?");
    Event event = Event.builder("orders").payload("{}").subjectVersion(1).build();
    try (Connection connection = database.begin()) {
      Testing.createTables(connection, names);
      UUID id = Outbox.builder().names(names).build().write(connection, event);
      assertEquals(List.of(id), Testing.written(connection, names).stream().map(Event::id).toList());
      Inbox inbox = Inbox.builder("billing").names(names).versions(Inbox.Versions.SKIP_STALE).build();
      assertTrue(inbox.claim(connection, Testing.received(event)));
      assertFalse(inbox.claim(connection, Testing.received(event)));
    }
  }
}
