package io.github.postrider;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.lang.System.Logger.Level;
import java.net.ProtocolException;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/**
 * One run of the relay in a child process, whose output goes to the application's log.
 *
 * <p>The relay runs until its standard input closes. The system closes that pipe however the JVM ends, and no
 * other child process inherits it. With a handler, the pipe also carries the outcomes, so an orderly stop is a frame.
 */
final class RelayProcess {
  /** The options of a relay that runs until it is stopped. */
  static final List<String> SERVE = List.of("--report-start", "--log-format=text");
  /** The options of a single pass, whose log ends with its report. */
  static final List<String> ONCE = List.of("--once", "--log-format=json");

  private static final String UPGRADE = "\nhint: upgrade the command \"postrider\" to the release of this library";
  private static final Pattern PROBLEM = Pattern.compile("level=(ERROR|WARN)|\"level\":\"(ERROR|WARN)\"|^error: ");
  private static final String READY = "ready";
  private static final String WAITING = "waiting: ";
  private static final String OUTAGE = " [outage]";
  private static final int KEPT_LINES = 10;
  private static final int REPORT_SECONDS = 10;

  private final Process process;
  private final CompletableFuture<String> report = new CompletableFuture<>();
  private final Deque<String> lastLines = new ArrayDeque<>();
  private final CompletableFuture<String> end;
  private final RelayFrames.@Nullable Sender frames;
  private volatile @Nullable Json reportLine;
  private volatile @Nullable String broken; // Why the handler's stream has ended early.

  /** Starts the relay. The variables can hold secrets, because the list of processes does not show them. */
  RelayProcess(String command, List<String> options, Map<String, String> variables, @Nullable RelayCalls calls)
      throws IOException {
    var line = new ArrayList<>(List.of(command, "relay", "--until-stdin-closes"));
    line.addAll(options);
    var builder = new ProcessBuilder(line);
    // These could name another database or broker. Spring's properties also use this prefix.
    builder.environment().keySet().removeIf(name -> name.startsWith("POSTRIDER_"));
    builder.environment().putAll(variables);
    process = builder.start();
    Runnable readOutput;
    if (calls == null) {
      frames = null;
      readOutput = () -> read(process.getInputStream(), this::output);
    } else {
      frames = new RelayFrames.Sender(process.getOutputStream());
      calls.attach(frames);
      readOutput = () -> serve(calls);
    }
    end = CompletableFuture.allOf(inThread(readOutput), inThread(() -> read(process.getErrorStream(), this::log)))
        .thenApply(_ -> describeExit());
  }

  /** Returns when the relay has opened a database or waits out its outage, and otherwise throws with the relay's reason. */
  void awaitReady() {
    String first = report
        .applyToEither(end.thenApply(exit -> exit + ": " + String.join("\n", lastLines)), text -> text)
        .completeOnTimeout(WAITING + "no answer within " + REPORT_SECONDS + " s" + OUTAGE, REPORT_SECONDS, TimeUnit.SECONDS)
        .join();
    if (first.startsWith(WAITING) && first.endsWith(OUTAGE)) {
      String cause = first.substring(WAITING.length(), first.length() - OUTAGE.length());
      Relay.LOG.log(Level.WARNING, "the relay waits for its database: " + cause);
    } else if (first.contains("unknown flag")) {
      throw new PostriderException(first + UPGRADE);
    } else if (!first.equals(READY)) {
      throw new PostriderException(first.replaceFirst("^" + WAITING, "the relay cannot open its "));
    }
  }

  /** Waits until the relay has exited and its output is logged, and describes the exit. */
  String awaitEnd() {
    return end.join();
  }

  /** Waits until the relay has exited, the time is up or this thread is interrupted. */
  void awaitExit(Duration limit) {
    try {
      process.waitFor(TimeUnit.NANOSECONDS.convert(limit), TimeUnit.NANOSECONDS);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }

  /** Returns the report of a single pass that has ended, or throws with the reason why there is none. */
  DrainReport drainReport() {
    String exit = awaitEnd();
    Json line = reportLine;
    if (line != null && broken == null) {
      return DrainReport.of(line);
    }
    String cause = exit + ": " + String.join("\n", lastLines);
    boolean outdated = cause.contains("unknown flag") || cause.contains("not valid with --once");
    throw new PostriderException(outdated ? cause + UPGRADE : cause);
  }

  /** Lets the relay finish the events in flight, and kills it if that takes longer than the limit. */
  void stop(Duration limit) {
    if (frames == null) {
      closeInput();
    } else {
      frames.send("{\"kind\":\"stop\"}");
    }
    process.onExit().completeOnTimeout(process, limit.toMillis(), TimeUnit.MILLISECONDS).join();
    process.toHandle().destroyForcibly(); // Process.destroyForcibly would discard the last lines of the log.
    process.onExit().join();
  }

  private String describeExit() {
    int status = process.onExit().join().exitValue();
    String cause = broken;
    return cause == null ? "the relay exited with status " + status : cause;
  }

  private void closeInput() {
    try {
      process.getOutputStream().close();
    } catch (IOException e) {
      Relay.LOG.log(Level.DEBUG, "cannot close the relay's input", e);
    }
  }

  private void serve(RelayCalls calls) {
    try (InputStream stream = process.getInputStream()) {
      calls.serve(stream, this::output);
    } catch (ProtocolException e) {
      broken = "the relay sent a broken frame: " + e.getMessage() + " (hint: a wrapper of the command must print nothing)";
    } catch (IOException e) {
      Relay.LOG.log(Level.DEBUG, "cannot read the relay's output", e);
    } catch (OutOfMemoryError e) { // The supervisor must outlive it.
      broken = "the relay was stopped, because a call could not begin: " + e;
    } finally {
      calls.detach();
      closeInput(); // A relay that nobody reads must end.
    }
  }

  private void output(String line) {
    if (line.equals(READY) || line.startsWith(WAITING)) {
      report.complete(line);
    } else {
      Relay.LOG.log(Level.INFO, line); // The broker "stdout:" prints its events here.
    }
  }

  private void log(String line) {
    if (isReport(line)) {
      reportLine = Json.of(line);
    }
    Relay.LOG.log(PROBLEM.matcher(line).find() ? Level.WARNING : Level.INFO, line);
    if (line.startsWith("error: ")) { // The cause of an exit must lead the exception's message.
      lastLines.removeIf(earlier -> earlier.startsWith("time=") || earlier.startsWith("{"));
    }
    lastLines.add(line);
    if (lastLines.size() > KEPT_LINES) {
      lastLines.remove();
    }
  }

  private static boolean isReport(String line) {
    try {
      return line.startsWith("{") && !Json.of(line).member("report").isNull();
    } catch (IllegalArgumentException cutOff) {
      return false;
    }
  }

  private static void read(InputStream stream, Consumer<String> each) {
    try (var reader = new BufferedReader(new InputStreamReader(stream, UTF_8))) {
      for (String line = reader.readLine(); line != null; line = reader.readLine()) {
        each.accept(line);
      }
    } catch (IOException e) {
      Relay.LOG.log(Level.DEBUG, "cannot read the relay's output", e);
    }
  }

  private static CompletableFuture<Void> inThread(Runnable reading) {
    return CompletableFuture.runAsync(reading, task -> Relay.daemon("postrider-relay-output", task).start());
  }
}
