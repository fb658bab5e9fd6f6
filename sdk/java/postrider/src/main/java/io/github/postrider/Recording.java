package io.github.postrider;

import static java.nio.file.StandardOpenOption.APPEND;
import static java.nio.file.StandardOpenOption.CREATE;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Base64;
import java.util.List;
import java.util.UUID;
import org.jspecify.annotations.Nullable;

/** Saves the events of a test run, in the format of {@code postrider write --jsonl}. */
final class Recording {
  /** Only {@link Testing#recordEvents} sets this. */
  static volatile @Nullable Recording current;

  private final Path folder;
  private final String name = UUID.randomUUID() + ".jsonl";

  Recording(Path folder) {
    this.folder = folder;
  }

  static void note(List<Event> events) {
    Recording recording = current;
    if (recording != null) {
      recording.save(events);
    }
  }

  private synchronized void save(List<Event> events) {
    try {
      Files.createDirectories(folder);
      Files.write(folder.resolve(name), events.stream().map(Recording::line).toList(), CREATE, APPEND);
    } catch (IOException e) {
      throw new UncheckedIOException("the test's events cannot be recorded in " + folder, e);
    }
  }

  private static String line(Event event) {
    StringBuilder line = new StringBuilder()
        .append("{\"topic\":").append(Json.quote(event.topic()))
        .append(",\"key\":").append(Json.quote(event.key()))
        .append(",\"type\":").append(Json.quote(event.type()))
        .append(",\"schema_version\":").append(event.schemaVersion())
        .append(",\"content_type\":").append(Json.quote(event.contentType()));
    if (!event.headers().isEmpty()) {
      line.append(",\"headers\":").append(Json.write(event.headers()));
    }
    byte[] payload = event.body();
    if (payload == null) {
      line.append(",\"tombstone\":true");
    } else {
      line.append(",\"payload_base64\":").append(Json.quote(Base64.getEncoder().encodeToString(payload)));
    }
    return line.append('}').toString();
  }
}
