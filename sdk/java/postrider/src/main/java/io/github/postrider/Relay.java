package io.github.postrider;

import static java.util.Objects.requireNonNull;

import java.io.File;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.nio.file.Path;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;

/**
 * Runs a relay with the application, which delivers to a handler or publishes to a broker.
 *
 * <p>The relay is a child process. It is restarted if it exits, and ends with the JVM, even if that is killed.
 * Its messages go to the {@link System.Logger} "io.github.postrider.relay".
 */
public final class Relay implements AutoCloseable {
  static final System.Logger LOG = System.getLogger("io.github.postrider.relay");

  private static final Duration FIRST_PAUSE = Duration.ofSeconds(1);
  private static final Duration LONGEST_PAUSE = Duration.ofSeconds(30);
  // After the handlers have ended, the relay still records their outcomes.
  private static final Duration STOP_MARGIN = Duration.ofSeconds(30);

  private final @Nullable String command;
  private final List<String> options;
  private final Map<String, String> variables;
  private final Duration stopLimit;
  private final @Nullable RelayCalls calls;
  private final CompletableFuture<Boolean> closed = new CompletableFuture<>();
  private @Nullable RelayProcess process;

  private Relay(Builder settings, List<String> mode) {
    command = settings.command;
    options = new ArrayList<>(mode);
    options.addAll(settings.options());
    options.addAll(SchemaChoice.OF_PROCESS.relayOptions());
    stopLimit = settings.timeout.plus(STOP_MARGIN);
    calls = settings.calls();
    variables = settings.variables();
  }

  /** Receives each event at least once. Calls for one key come in order, and those for different keys at once. */
  @FunctionalInterface
  public interface Handler {
    /** A normal return counts as a delivery. {@link FailureResponse} describes what an exception does. */
    void handle(Received event) throws Exception;
  }

  /** What follows an event's last attempt. */
  public enum OnFailure {
    /** The event becomes a dead letter, and its key goes on. */
    DEAD_LETTER,
    /** The event stays in the outbox, and holds back its key. */
    BLOCK
  }

  /** Returns a builder, which needs a database with a handler or a broker, or else a configuration file. */
  public static Builder builder() {
    return new Builder();
  }

  /**
   * Waits for the events in flight, and stops the relay. It is safe to call twice. A call from this relay's handler
   * returns at once, because the handler's own event is in flight.
   */
  @Override
  public void close() {
    if (calls != null && calls.isInHandler()) {
      Thread.ofPlatform().name("postrider-close").daemon(false).start(this::stop);
    } else {
      stop();
    }
  }

  private synchronized void stop() {
    if (!closed.complete(true)) {
      return;
    }
    if (process != null) {
      process.stop(stopLimit);
    }
    if (calls != null) {
      calls.close();
    }
  }

  private void start() throws IOException {
    try {
      RelayProcess first = requireNonNull(launch());
      first.awaitReady();
      var supervisor = new Thread(() -> supervise(first), "postrider-relay");
      if (calls == null) { // Like a server, a handler keeps the JVM alive.
        supervisor.setDaemon(true);
      }
      supervisor.start();
    } catch (Throwable failure) {
      close();
      throw failure;
    }
  }

  private DrainReport drain(Duration limit) throws IOException {
    RelayProcess pass;
    try {
      pass = requireNonNull(launch());
      pass.awaitExit(limit);
    } finally {
      close();
    }
    return pass.drainReport();
  }

  /** Starts a process, or returns null after {@link #close}. */
  private synchronized @Nullable RelayProcess launch() throws IOException {
    if (closed.isDone()) {
      return null;
    }
    if (command != null) {
      process = new RelayProcess(command, options, variables, calls);
    } else {
      // The copy of a packed command is removed at once, so that a killed JVM leaves no file behind.
      try (Command found = Command.find()) {
        process = new RelayProcess(found.path(), options, variables, calls);
      }
    }
    return process;
  }

  private void supervise(RelayProcess first) {
    String problem = first.awaitEnd();
    long pause = FIRST_PAUSE.toMillis();
    // The pause precedes the message, because Ctrl-C ends the relay just before the application closes it.
    while (!closed.copy().completeOnTimeout(false, pause, TimeUnit.MILLISECONDS).join()) {
      LOG.log(Level.ERROR, problem + ", so it is started again");
      long started = System.nanoTime();
      try {
        RelayProcess next = launch();
        if (next != null) {
          problem = next.awaitEnd();
        }
      } catch (IOException e) {
        problem = "the relay could not be started (" + e.getMessage() + ")";
      }
      boolean ranLong = System.nanoTime() - started > LONGEST_PAUSE.toNanos();
      pause = ranLong ? FIRST_PAUSE.toMillis() : Math.min(2 * pause, LONGEST_PAUSE.toMillis());
    }
  }

  static Thread daemon(String name, Runnable task) {
    return Thread.ofPlatform().name(name).daemon().unstarted(task);
  }

  /** The settings of a relay. It ignores the environment's variables that begin with POSTRIDER_. */
  public static final class Builder {
    private @Nullable String database;
    private @Nullable Handler handler;
    private @Nullable String handlerName;
    private @Nullable String broker;
    private @Nullable Path config;
    private @Nullable String command;
    private @Nullable Integer maxAttempts;
    private @Nullable OnFailure onFailure;
    private @Nullable Names names;
    private @Nullable String currentSchema;
    // A handler usually needs a connection, and HikariCP's default of 10 must also serve the application.
    private int concurrency = 8;
    private Duration timeout = Duration.ofSeconds(30);
    private boolean hasTimeout;

    private Builder() {}

    /** Sets the database's URL, as the command or as JDBC takes it, with the login. */
    public Builder database(String url) {
      database = requireNonNull(url, "url is null");
      return this;
    }

    /** Delivers to a handler. With a configuration file, it replaces the broker "default". */
    public Builder handler(Handler handler) {
      this.handler = requireNonNull(handler, "handler is null");
      return this;
    }

    /**
     * Sets the name by which relays compare handlers. A relay stands by while one with another target serves the
     * outbox. The default is the top-level class that defines the handler.
     */
    public Builder handlerName(String name) {
      if (name.isEmpty()) {
        throw new IllegalArgumentException("the handler's name is empty");
      }
      handlerName = name;
      return this;
    }

    /** Sets how many calls of the handler may run at once. The default is 8. */
    public Builder concurrency(int calls) {
      if (calls < 1) {
        throw new IllegalArgumentException("concurrency " + calls + ": less than 1");
      }
      concurrency = calls;
      return this;
    }

    /** Publishes to the broker with this URL. */
    public Builder broker(String url) {
      broker = requireNonNull(url, "url is null");
      return this;
    }

    /** Reads brokers, routes and other settings from a configuration file. */
    public Builder config(Path file) {
      config = requireNonNull(file, "file is null");
      return this;
    }

    /** Sets the names of the tables, in place of the defaults or those of the configuration file. */
    public Builder names(Names names) {
      this.names = requireNonNull(names, "names is null");
      return this;
    }

    /**
     * Tells the current schema of the application's PostgreSQL connections, if its pool sets that. This selects no
     * outbox. It keeps two applications that name no schema from sharing one by mistake.
     */
    public Builder currentSchema(String schema) {
      currentSchema = requireNonNull(schema, "schema is null");
      return this;
    }

    /** Sets the path of the postrider command. By default, {@link Command} finds it. */
    public Builder command(String path) {
      command = requireNonNull(path, "path is null");
      return this;
    }

    /** Sets how long the relay waits for a delivery before it asks again. The default for a handler is 30 s. */
    public Builder timeout(Duration timeout) {
      if (timeout.toMillis() <= 0) {
        throw new IllegalArgumentException("timeout " + timeout + ": less than a millisecond");
      }
      this.timeout = timeout;
      hasTimeout = true;
      return this;
    }

    /** Sets how often an event may fail, or 0 for no limit. By default, a handler's is retried for about a day. */
    public Builder maxAttempts(int attempts) {
      if (attempts < 0) {
        throw new IllegalArgumentException("maxAttempts " + attempts + ": negative");
      }
      maxAttempts = attempts;
      return this;
    }

    /** Sets what follows the last attempt. The default for a handler is a dead letter. */
    public Builder onFailure(OnFailure policy) {
      onFailure = requireNonNull(policy, "policy is null");
      return this;
    }

    /**
     * Starts the relay. If the database is unreachable, the relay waits for it in the background.
     *
     * @throws PostriderException if the command is missing, a setting is wrong, or the tables cannot be used
     */
    public Relay start() {
      validate();
      try {
        var relay = new Relay(this, RelayProcess.SERVE);
        relay.start();
        return relay;
      } catch (IOException e) {
        throw cannotStart(e);
      }
    }

    /**
     * Delivers the events that are committed and due, and returns what has happened. The report's {@code left} tells
     * of failed events. If this thread is interrupted, the pass waits only for the events in flight.
     *
     * @throws PostriderException if the command is missing, a setting is wrong, or the database cannot be used
     */
    public DrainReport drain() {
      return drain(ChronoUnit.FOREVER.getDuration());
    }

    /** Is {@link #drain()} with a time after which the pass waits only for the events in flight. */
    public DrainReport drain(Duration limit) {
      if (limit.isNegative() || limit.isZero()) {
        throw new IllegalArgumentException("limit " + limit + ": not positive");
      }
      validate();
      try {
        return new Relay(this, RelayProcess.ONCE).drain(limit);
      } catch (IOException e) {
        throw cannotStart(e);
      }
    }

    private static PostriderException cannotStart(IOException cause) {
      return new PostriderException(
          "cannot start the relay: " + cause.getMessage()
              + " (hint: it needs postrider on PATH, or the dependency postrider-bin for this platform)", cause);
    }

    private void validate() {
      if (handler != null && broker != null) {
        throw new IllegalStateException(
            "the relay has both a handler and a broker (hint: for both, name the broker in a configuration file)");
      }
      if (config == null && (database == null || (handler == null && broker == null))) {
        throw new IllegalStateException("the relay needs a database with a handler or a broker, or a configuration file");
      }
      if (config != null && (maxAttempts != null || onFailure != null)) {
        throw new IllegalStateException(
            "maxAttempts and onFailure are not valid with a configuration file (hint: set them in the file's routes)");
      }
    }

    List<String> options() {
      // Without a file, the relay would look for one that may be meant for another relay.
      String empty = File.separatorChar == '/' ? "/dev/null" : "NUL";
      List<String> all = new ArrayList<>(List.of("--config=" + (config == null ? empty : config)));
      if (currentSchema != null) {
        all.add("--current-schema=" + currentSchema);
      }
      if (names != null) {
        all.addAll(List.of("--schema=" + names.schema(), "--table=" + names.table(), "--prefix=" + names.prefix()));
      }
      if (handler != null) {
        all.add("--handler-stream");
        Class<?> owner = handler instanceof Handlers table ? table.owner() : handler.getClass();
        // After the "$", the name of a lambda's class differs between two runs.
        all.add("--handler-name="
            + (handlerName == null ? owner.getName().replaceFirst("(?<=.)\\$.*", "") : handlerName));
      }
      return all;
    }

    @Nullable RelayCalls calls() {
      return handler == null ? null : new RelayCalls(handler, concurrency);
    }

    Map<String, String> variables() {
      Map<String, String> all = new HashMap<>();
      if (database != null) {
        all.put("POSTRIDER_DATABASE", database);
      }
      if (broker != null) {
        all.put("POSTRIDER_BROKER", broker);
      }
      if (handler != null || hasTimeout) {
        all.put("POSTRIDER_RELAY__PUBLISH_TIMEOUT", timeout.toMillis() + "ms");
        all.put("POSTRIDER_RELAY__DRAIN_TIMEOUT", timeout.toMillis() + "ms");
      }
      if (config == null) {
        all.put("POSTRIDER_ADMIN__LISTEN", "off");
      }
      if (config == null && handler != null) {
        all.put("POSTRIDER_ROUTES__0__ON_FAILURE", "dead_letter");
      }
      if (maxAttempts != null) {
        all.put("POSTRIDER_ROUTES__0__MAX_ATTEMPTS", maxAttempts.toString());
      }
      if (onFailure != null) {
        all.put("POSTRIDER_ROUTES__0__ON_FAILURE", Texts.lower(onFailure.name()));
      }
      return all;
    }
  }
}
