package io.github.postrider;

import static java.net.http.HttpResponse.BodyHandlers.discarding;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.EOFException;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpTimeoutException;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Map;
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
      boolean guess = !means.equals("failure") && !vector.path("free").asBoolean();
      assertEquals(
          new FailureResponse(means.equals("failure") ? 500 : 503, guess ? Map.of("Postrider-Retry", "guess") : Map.of()),
          FailureResponse.of(failure));
      assertEquals(means.equals("timeout"), Outages.timedOut(failure));
      assertEquals(expected(vector), meaning(failure));
    });
  }

  @TestFactory
  Stream<DynamicTest> aDriverPassesOnWhatAnErrorMeans() throws IOException {
    return Vectors.each("errors", vector -> {
      int number = vector.path("number").asInt();
      String state = vector.path("state").asText();
      String statement = number == 0
          ? "DO $$ BEGIN RAISE SQLSTATE '" + state + "'; END $$"
          : "SIGNAL SQLSTATE '" + state + "' SET MYSQL_ERRNO = " + number;
      for (Database database : Database.all()) {
        if (database.name().equals(number == 0 ? "POSTGRES" : "MARIADB")) {
          try (var connection = database.begin(); var sql = connection.createStatement()) {
            assertEquals(expected(vector), meaning(assertThrows(SQLException.class, () -> sql.execute(statement))));
          }
        }
      }
    });
  }

  @Test
  void aRefusedRequestIsFreeAndOneWithoutAnAnswerIsAGuess() throws IOException {
    int port;
    try (var server = new ServerSocket(0, 9, InetAddress.getLoopbackAddress())) {
      port = server.getLocalPort();
      var hangUps = new Thread(() -> {
        for (int i = 0; i < 2; i++) {
          try (var socket = server.accept()) {
            socket.getInputStream().read(new byte[9999]);
          } catch (IOException e) {
            return;
          }
        }
      });
      hangUps.start();
      assertEquals("guess", meaningOfPost("http", port));
      assertEquals("guess", meaningOfPost("https", port));
    }
    assertEquals("free", meaningOfPost("http", port));
    assertEquals("guess", meaning(new HttpTimeoutException("request timed out")));
    assertEquals("failure", meaning(new EOFException()));
  }

  @Test
  void aMailServerThatIsNotAvailableIsAGuess() {
    String greeting = "Got bad greeting from SMTP host: mail, port: 25, response: ";
    assertEquals("guess", meaning(new Exception(greeting + "421 closing")));
    assertEquals("guess", meaning(new Exception(greeting + "[EOF]")));
    assertEquals("failure", meaning(new Exception(greeting + "554 no service")));
  }

  private static String meaningOfPost(String scheme, int port) {
    var request = HttpRequest.newBuilder(URI.create(scheme + "://127.0.0.1:" + port))
        .timeout(Duration.ofMinutes(1)).POST(HttpRequest.BodyPublishers.noBody()).build();
    return meaning(assertThrows(IOException.class, () -> HttpClient.newHttpClient().send(request, discarding())));
  }

  private static String expected(JsonNode vector) {
    return vector.path("free").asBoolean() ? "free" : vector.path("means").asText().replace("outage", "guess");
  }

  private static String meaning(Throwable failure) {
    var outcome = RelayCalls.failed("1", failure);
    if (outcome.kind().equals("failed")) {
      return "failure";
    }
    return outcome.timeout() ? "timeout" : outcome.guess() ? "guess" : "free";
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
