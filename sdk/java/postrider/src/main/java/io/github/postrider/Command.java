package io.github.postrider;

import java.io.File;
import java.io.FileInputStream;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.lang.System.Logger.Level;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** The postrider command: from the artifact postrider-bin if that is on the class path, or else from PATH. */
public final class Command implements AutoCloseable {
  private static final String FOLDER_PREFIX = "postrider-bin-";

  private final @Nullable Path copy;
  /** Until the copy runs, this keeps another JVM on Windows from removing it. */
  private @Nullable InputStream inUse;

  private Command(@Nullable Path copy) {
    this.copy = copy;
  }

  /**
   * Finds the command. If it is in a jar, this copies it into a private folder, which {@link #close} removes.
   * If the temporary folder is read-only or forbids programs, the command comes from PATH.
   */
  public static Command find() throws IOException {
    String resource = resource(System.getProperty("os.name", ""), System.getProperty("os.arch", ""));
    try (InputStream packed = Command.class.getResourceAsStream(resource)) {
      if (packed == null) {
        return new Command(null);
      }
      String name = resource.substring(resource.lastIndexOf('/') + 1);
      return unpack(packed, Path.of(System.getProperty("java.io.tmpdir")), name);
    }
  }

  static Command unpack(InputStream packed, Path temporary, String name) throws IOException {
    if (name.endsWith(".exe")) {
      removeUnusedCopies(temporary, name);
    }
    var command = new Command(null);
    try {
      Path file = Files.createTempDirectory(temporary, FOLDER_PREFIX).resolve(name);
      command = new Command(file);
      // Unlike the streams of Files, those of java.io do not let Windows remove the open file.
      try (var out = new FileOutputStream(file.toFile())) {
        command.inUse = new FileInputStream(file.toFile());
        packed.transferTo(out);
      }
      file.toFile().setExecutable(true);
      if (!Files.isExecutable(file)) {
        throw new IOException(temporary + " does not allow programs to run");
      }
      return command;
    } catch (IOException e) {
      command.close();
      Relay.LOG.log(Level.WARNING, "cannot unpack postrider-bin, so the command must be on PATH: " + e
          + " (hint: set java.io.tmpdir to a writable folder that is not mounted with noexec)");
      return new Command(null);
    }
  }

  /**
   * Removes the copies that earlier JVMs left on Windows, which cannot remove a running program. For
   * the same reason, the copies that are still in use stay.
   */
  private static void removeUnusedCopies(Path temporary, String name) {
    File[] folders = temporary.toFile().listFiles((parent, child) -> child.matches(FOLDER_PREFIX + "[0-9]+"));
    if (folders == null) {
      return;
    }
    for (File folder : folders) {
      if (new File(folder, name).delete()) {
        folder.delete();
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
    return copy == null ? "postrider" : copy.toString();
  }

  @Override
  public void close() throws IOException {
    if (copy == null) {
      return;
    }
    if (inUse != null) {
      inUse.close();
    }
    File file = copy.toFile();
    File folder = file.getParentFile();
    file.delete();
    folder.delete();
    if (folder.exists()) { // Windows cannot remove a running program.
      folder.deleteOnExit();
      file.deleteOnExit();
    }
  }

  /** Returns the command's path in postrider-bin, which uses Go's names for the system and the processor. */
  static String resource(String osName, String osArch) {
    String system = Texts.lower(osName).replace("mac os x", "darwin").replaceFirst("^windows.*", "windows");
    String processor = osArch.replace("x86_64", "amd64").replace("aarch64", "arm64");
    return "/postrider-bin/" + system + "-" + processor + (system.equals("windows") ? "/postrider.exe" : "/postrider");
  }
}
