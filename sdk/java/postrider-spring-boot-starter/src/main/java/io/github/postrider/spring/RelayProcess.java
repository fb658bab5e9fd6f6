package io.github.postrider.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeUnit;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** A relay in a child process, whose output goes to the application's log. */
final class RelayProcess {
  private static final Log LOG = LogFactory.getLog("io.github.postrider.relay");
  // The pipe to the child closes even if the JVM is killed. A relay that lived on would keep taking events.
  private static final String END_WITH_PARENT =
      "exec 3<&0; (read -r line <&3; kill $$) >/dev/null 2>&1 & exec \"$@\"";
  private static final int PATIENCE_SECONDS = 60;

  private final Process process;
  private final CompletableFuture<Boolean> started = new CompletableFuture<>();
  private volatile boolean stopping;

  private RelayProcess(Process process) {
    this.process = process;
  }

  /** Returns when the relay has accepted its configuration. */
  static RelayProcess start(List<String> command, Map<String, String> variables) throws IOException {
    List<String> line = new ArrayList<>(command);
    if (File.separatorChar == '/') {
      line.addAll(0, List.of("/bin/sh", "-c", END_WITH_PARENT, "sh"));
    }
    ProcessBuilder builder = new ProcessBuilder(line).redirectErrorStream(true);
    // The developer's variables could point the relay at another database or broker.
    builder.environment().keySet().removeIf(name -> name.startsWith("POSTRIDER_"));
    builder.environment().putAll(variables);
    var relay = new RelayProcess(builder.start());
    var reader = new Thread(relay::copyOutput, "postrider-relay");
    reader.setDaemon(true);
    reader.start();
    try {
      relay.started.completeOnTimeout(false, PATIENCE_SECONDS, TimeUnit.SECONDS).join();
    } catch (CompletionException e) {
      throw new IOException(e.getCause());
    }
    return relay;
  }

  private void copyOutput() {
    var early = new StringBuilder();
    try (BufferedReader output = process.inputReader(UTF_8)) {
      for (String line = output.readLine(); line != null; line = output.readLine()) {
        if (line.contains("level=ERROR") || line.contains("level=WARN")) {
          LOG.warn(line);
        } else {
          LOG.info(line);
        }
        if (line.contains("relay started")) {
          started.complete(true);
        } else if (!started.isDone()) {
          early.append('\n').append(line);
        }
      }
    } catch (IOException e) {
      LOG.debug("cannot read the relay's output", e);
    }
    String end = "the relay exited with status " + process.onExit().join().exitValue();
    if (!started.completeExceptionally(new IOException(end + early)) && !stopping) {
      LOG.error(end + ", so no events are delivered (hint: see its messages above)");
    }
  }

  /** Lets the relay finish the events in flight, and waits for its end. */
  void stop() {
    stopping = true;
    process.toHandle().destroy(); // Process.destroy would close the pipe, which sends a second signal.
    process.onExit().completeOnTimeout(process, PATIENCE_SECONDS, TimeUnit.SECONDS).join();
    process.destroyForcibly();
  }
}
