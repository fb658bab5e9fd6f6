package io.github.postrider.relay;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.stream.Collectors.joining;

import io.github.postrider.DrainReport;
import io.github.postrider.Handlers;
import io.github.postrider.NeverRetryException;
import io.github.postrider.Received;
import io.github.postrider.Relay;
import io.github.postrider.RetryLaterException;
import java.io.IOException;
import java.net.ConnectException;
import java.net.URI;
import java.net.URLConnection;
import java.nio.file.Path;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Locale;

/** The application for sdk/vectors/handlers.json. The Go package handlercases describes it. */
public final class HandlerApplication {
  private HandlerApplication() {}

  private static final class OrderError extends RuntimeException {
    private static final long serialVersionUID = 1;
  }

  public static void main(String[] arguments) {
    Relay.Handler handler = event -> handle(URI.create(arguments[0]), event);
    Relay.Builder builder = Relay.builder().handler(handler);
    Duration drain = null;
    for (String argument : List.of(arguments).subList(1, arguments.length)) {
      String[] option = argument.split("=", 2);
      String value = option[1];
      switch (option[0]) {
        case "database" -> builder.database(value);
        case "broker" -> builder.broker(value);
        case "config" -> builder.config(Path.of(value));
        case "command" -> builder.command(value);
        case "handler_name" -> builder.handlerName(value);
        case "timeout" -> builder.timeout(Duration.ofMillis(Long.parseLong(value)));
        case "concurrency" -> builder.concurrency(Integer.parseInt(value));
        case "max_attempts" -> builder.maxAttempts(Integer.parseInt(value));
        case "on_failure" -> builder.onFailure(Relay.OnFailure.valueOf(value.toUpperCase(Locale.ROOT)));
        case "types" -> builder.handler(table(value, handler));
        case "drain" -> drain = Duration.ofMillis(Long.parseLong(value));
        default -> throw new IllegalArgumentException(argument);
      }
    }
    if (drain == null) {
      Runtime.getRuntime().addShutdownHook(new Thread(builder.start()::close));
      System.out.println("application started");
      return;
    }
    DrainReport report = drain.isZero() ? builder.drain() : builder.drain(drain);
    System.out.println("report: " + report.delivered() + " " + report.dropped() + " " + report.dead());
    report.left().forEach(left -> System.out.println("left: " + left.database() + ": " + left.what() + ": " + left.why()));
  }

  private static Handlers table(String rules, Relay.Handler handler) {
    var table = new Handlers();
    for (String rule : rules.split(",", -1)) {
      if (rule.startsWith("-")) {
        table.ignore(rule.substring(1));
      } else {
        table.on(rule, handler);
      }
    }
    return table;
  }

  private static void handle(URI test, Received event) throws IOException, SQLException {
    URLConnection connection = test.toURL().openConnection();
    connection.setDoOutput(true);
    connection.getOutputStream().write(fields(event).getBytes(UTF_8));
    try (var answer = connection.getInputStream()) {
      switch (new String(answer.readAllBytes(), UTF_8)) {
        case "error" -> throw new OrderError();
        case "retry_later" -> throw new RetryLaterException("busy");
        case "never_retry" -> throw new NeverRetryException("no such order");
        case "refused" -> throw new ConnectException("refused");
        case "slow_query" -> throw new SQLException("cancelled", "57014");
        default -> {}
      }
    }
  }

  // The cases have no text that JSON must escape.
  private static String fields(Received event) {
    String headers = event.headers().entrySet().stream()
        .map(header -> "\"%s\": \"%s\"".formatted(header.getKey(), header.getValue())).collect(joining(","));
    return """
        {"id": "%s", "source": "%s", "topic": "%s", "key": "%s", "type": "%s", "content_type": "%s", "payload": "%s",
         "headers": {%s}, "schema_version": %s, "subject_version": %s, "generation": %s, "created": %s,
         "attempt": %s, "last_attempt": %s}
        """.formatted(event.id(), event.source(), event.topic(), event.key(), event.type(), event.contentType(),
        event.text(), headers, event.schemaVersion(), event.subjectVersion(), event.generation(),
        event.created().toEpochMilli(), event.attempt(), event.lastAttempt());
  }
}
