package io.github.postrider.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.postrider.Command;
import io.github.postrider.Dialect;
import io.github.postrider.Names;
import java.io.IOException;
import java.net.URLEncoder;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.jdbc.DataSourceBuilder;
import org.springframework.context.SmartLifecycle;
import org.springframework.jdbc.datasource.SimpleDriverDataSource;
import org.springframework.transaction.PlatformTransactionManager;

/** Runs a relay beside the application. It starts after the migrations and the web server, and stops first. */
final class DevelopmentRelay implements SmartLifecycle {
  private final PostriderProperties.Relay settings;
  private final Names names;
  private final Supplier<PlatformTransactionManager> manager;
  private volatile @Nullable RelayProcess process;

  DevelopmentRelay(PostriderProperties properties, Supplier<PlatformTransactionManager> manager) {
    settings = properties.relay();
    names = properties.names();
    this.manager = manager;
  }

  @Override
  public void start() {
    if (!settings.enabled() || (settings.broker().isEmpty() && settings.config().isEmpty())) {
      return;
    }
    try {
      String database = settings.database().isEmpty() ? applicationDatabase() : settings.database();
      if (database.startsWith("jdbc:h2:")) {
        LogFactory.getLog(DevelopmentRelay.class).warn("no relay is started, because the database is H2");
      } else {
        process = launch(database);
      }
    } catch (IOException | SQLException e) {
      throw new IllegalStateException(
          "cannot start the relay (hint: it needs the dependency postrider-bin for this platform, or postrider"
              + " on PATH)", e);
    }
  }

  private RelayProcess launch(String database) throws IOException {
    // Unlike arguments, variables keep passwords out of the list of processes.
    var variables = new HashMap<>(Map.of("POSTRIDER_DATABASE", database, "POSTRIDER_LOG__LEVEL", "info"));
    if (!settings.broker().isEmpty()) {
      variables.put("POSTRIDER_BROKER", settings.broker());
    }
    // Without a file, the relay would look for one that may be meant for production.
    Path defaults = Files.writeString(Files.createTempFile("postrider", ".yaml"), "admin: {listen: 'off'}\n");
    try (Command command = Command.find()) {
      return RelayProcess.start(List.of(
          settings.command().isEmpty() ? command.path() : settings.command(), "relay", "--log-format=text",
          "--config=" + (settings.config().isEmpty() ? defaults.toString() : settings.config()),
          "--schema=" + names.schema(), "--table=" + names.table(), "--prefix=" + names.prefix()), variables);
    } finally {
      Files.delete(defaults);
    }
  }

  private String applicationDatabase() throws SQLException {
    DataSource source = TransactionManagers.dataSource(manager.get());
    if (source == null) {
      throw new IllegalStateException("the relay needs MongoDB's URI (hint: set postrider.relay.database)");
    }
    return JdbcUrl.of(source);
  }

  @Override
  public void stop() {
    RelayProcess running = process;
    process = null;
    if (running != null) {
      running.stop();
    }
  }

  @Override
  public boolean isRunning() {
    return process != null;
  }

  /** Asks the data source, because a test may have replaced the one that the properties describe. */
  private static final class JdbcUrl {
    static String of(DataSource source) throws SQLException {
      String url;
      try (Connection connection = source.getConnection()) {
        url = connection.getMetaData().getURL();
        if (H2Tables.isH2(connection) || Dialect.of(connection) == Dialect.SQLITE) {
          return url;
        }
      }
      var copy = DataSourceBuilder.derivedFrom(source).type(SimpleDriverDataSource.class).build();
      String configured = copy.getUrl();
      url = configured == null ? url : configured;
      return with(with(url, "user", copy.getUsername()), "password", copy.getPassword());
    }

    private static String with(String url, String name, @Nullable String value) {
      if (value == null || value.isEmpty() || url.matches(".*[?&]" + name + "=.*")) {
        return url;
      }
      return url + (url.contains("?") ? "&" : "?") + name + "=" + URLEncoder.encode(value, UTF_8).replace("+", "%20");
    }
  }
}
