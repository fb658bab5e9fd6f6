package io.github.postrider;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.api.parallel.Isolated;

@Isolated
class RecordingTest {
  @Test
  void savesEventsAsTheVectorsSay(@TempDir Path folder) throws IOException {
    Testing.recordEvents(folder);
    try {
      new Outbox().rows(List.of(Event.builder("orders").key("é\n").type("order.placed").schemaVersion(2)
          .header("tenant", "a").payload("{\"id\":1}").build()));
      new Outbox().rows(List.of(
          Event.builder("orders").contentType("text/plain").payload(new byte[0]).build(),
          Event.builder("orders").key(17).tombstone().build()));
    } finally {
      Recording.current = null;
    }
    try (var files = Files.list(folder)) {
      assertEquals(lines(Path.of("../../vectors/recorded.jsonl")), lines(files.findFirst().orElseThrow()));
    }
  }

  private static List<JsonNode> lines(Path file) throws IOException {
    List<JsonNode> lines = new ArrayList<>();
    for (String line : Files.readAllLines(file)) {
      lines.add(new ObjectMapper().readTree(line));
    }
    return lines;
  }
}
