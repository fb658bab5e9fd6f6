package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class RelayBuilderTest {
  // The flags would replace the file's names.
  @Test
  void aConfigurationFileKeepsItsOwnNames() {
    Relay.Builder builder = Relay.builder().config(Path.of("relay.yaml"));
    assertEquals(List.of("--config=relay.yaml"), builder.options());
    assertTrue(builder.names(new Names("", "events", "", "")).options().contains("--table=events"));
  }

  @Test
  void aBrokerGetsOnlyTheLimitsThatAreSet() {
    Relay.Builder builder = Relay.builder().broker("stdout:");
    assertEquals(2, builder.variables().size());
    var variables = builder.timeout(Duration.ofSeconds(2)).maxAttempts(3).variables();
    assertEquals("2000ms", variables.get("POSTRIDER_RELAY__PUBLISH_TIMEOUT"));
    assertEquals("3", variables.get("POSTRIDER_ROUTES__0__MAX_ATTEMPTS"));
  }

  @Test
  void anOlderCommandMustBeUpgraded(@TempDir Path directory) throws IOException {
    Path older = directory.resolve("postrider");
    Files.writeString(older, "#!/bin/sh\necho 'error: unknown flag: --writer-schema' >&2\nexit 2\n");
    assertTrue(older.toFile().setExecutable(true));
    var process = new RelayProcess(older.toString(), List.of(), Map.of(), null);
    assertTrue(assertThrows(PostriderException.class, process::awaitReady).getMessage().contains("upgrade the command"));
  }

  @Test
  void aHandlerHasTheSameNameInEachRun() {
    Relay.Builder builder = Relay.builder().handler(event -> {});
    assertTrue(builder.options().contains("--handler-name=io.github.postrider.RelayBuilderTest"));
    assertTrue(builder.handlerName("billing").options().contains("--handler-name=billing"));
  }

  @Test
  void handlersLeaveConnectionsOfADefaultPoolToTheApplication() {
    Relay.Builder builder = Relay.builder().handler(event -> {});
    assertTrue(startFrame(builder).contains("\"concurrency\":8,"));
    assertTrue(startFrame(builder.concurrency(2)).contains("\"concurrency\":2,"));
    assertThrows(IllegalArgumentException.class, () -> builder.concurrency(0));
  }

  private static String startFrame(Relay.Builder builder) {
    var pipe = new ByteArrayOutputStream();
    try (RelayCalls calls = builder.calls()) {
      calls.attach(new RelayFrames.Sender(pipe));
    }
    return pipe.toString(UTF_8);
  }
}
