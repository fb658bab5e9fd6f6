package io.github.postrider;

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.List;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** The postrider command: from the artifact postrider-bin if that is on the class path, or else from PATH. */
public final class Command implements AutoCloseable {
  private final @Nullable Path folder;

  private Command(@Nullable Path folder) {
    this.folder = folder;
  }

  /** Finds the command. If it is in a jar, this copies it into a private folder, which {@link #close} removes. */
  public static Command find() throws IOException {
    try (InputStream packed = Command.class.getResourceAsStream("/postrider-bin/" + platform() + "/postrider")) {
      if (packed == null) {
        return new Command(null);
      }
      var command = new Command(Files.createTempDirectory("postrider"));
      try {
        Path file = Path.of(command.path());
        Files.copy(packed, file);
        Files.setPosixFilePermissions(file, PosixFilePermissions.fromString("rwx------"));
        return command;
      } catch (IOException e) {
        command.close();
        throw e;
      }
    }
  }

  /** Runs the command with these arguments, and exits with its status if it fails. */
  public static void main(String[] args) throws IOException, InterruptedException {
    int status;
    try (Command command = find()) {
      List<String> line = Stream.concat(Stream.of(command.path()), Stream.of(args)).toList();
      status = new ProcessBuilder(line).inheritIO().start().waitFor();
    }
    if (status != 0) {
      System.exit(status);
    }
  }

  /** Returns the program's name for a {@link ProcessBuilder}. */
  public String path() {
    return folder == null ? "postrider" : folder.resolve("postrider").toString();
  }

  @Override
  public void close() throws IOException {
    if (folder != null) {
      Files.deleteIfExists(Path.of(path()));
      Files.deleteIfExists(folder);
    }
  }

  /** Returns Go's names for this system and processor, such as "linux-amd64". */
  private static String platform() {
    String system = Texts.lower(System.getProperty("os.name", "")).replace("mac os x", "darwin");
    return system + "-" + System.getProperty("os.arch", "").replace("x86_64", "amd64").replace("aarch64", "arm64");
  }
}
