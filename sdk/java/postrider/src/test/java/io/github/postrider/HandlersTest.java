package io.github.postrider;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.sql.SQLException;
import java.util.Set;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;

class HandlersTest {
  @TestFactory
  Stream<DynamicTest> whatADatabasesErrorMeans() throws IOException {
    return Vectors.each("errors", vector -> {
      var cause = new SQLException("planned", vector.path("state").asText(), vector.path("number").asInt());
      var failure = new IllegalStateException(cause);
      String means = vector.path("means").asText();
      assertEquals(Set.of("conflict", "outage").contains(means) ? 503 : 500, FailureResponse.of(failure).status());
      assertEquals(means.equals("timeout"), Outages.timedOut(failure));
    });
  }

  @Test
  void aTableIsNamedAfterTheClassThatMakesIt() {
    var options = Relay.builder().handler(new Handlers().ignore("*")).options();
    assertTrue(options.contains("--handler-name=" + HandlersTest.class.getName()));
  }

  @Test
  void aTableRefusesMistakes() {
    assertThrows(IllegalStateException.class, new Handlers()::toJson);
    Handlers handlers = new Handlers().on("placed", event -> {});
    assertThrows(IllegalArgumentException.class, () -> handlers.ignore("placed"));
  }
}
