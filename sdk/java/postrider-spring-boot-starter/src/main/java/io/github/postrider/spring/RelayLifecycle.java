package io.github.postrider.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.postrider.Dialect;
import io.github.postrider.Names;
import io.github.postrider.Received;
import io.github.postrider.Relay;
import java.lang.reflect.AnnotatedElement;
import java.net.URLEncoder;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.boot.jdbc.DataSourceBuilder;
import org.springframework.context.SmartLifecycle;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.jdbc.datasource.SimpleDriverDataSource;
import org.springframework.scheduling.annotation.Async;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.util.ClassUtils;

/** Runs a relay with the application. It starts after the migrations and the web server, and stops first. */
final class RelayLifecycle implements SmartLifecycle, DisposableBean {
  private final PostriderProperties.Relay settings;
  private final Names names;
  private final Supplier<PlatformTransactionManager> manager;
  private final BeanFactory beans;
  private volatile @Nullable Relay relay;

  RelayLifecycle(PostriderProperties properties, Supplier<PlatformTransactionManager> manager, BeanFactory beans) {
    settings = properties.relay();
    names = properties.names();
    this.manager = manager;
    this.beans = beans;
  }

  @Override
  public void start() {
    if (settings.enabled() && settings.handler().isEmpty() && !settings.handlerName().isEmpty()) {
      throw new IllegalStateException(
          "postrider.relay.handler-name is set without a handler (hint: name the bean in postrider.relay.handler)");
    }
    if (!settings.enabled() || Stream.of(settings.handler(), settings.broker(), settings.config()).allMatch(String::isEmpty)) {
      return;
    }
    Relay.Builder builder = Relay.builder().names(names).timeout(settings.timeout()).concurrency(settings.concurrency());
    ifSet(settings.handler(), name -> deliverToBean(builder, name));
    ifSet(settings.handlerName(), builder::handlerName);
    ifSet(settings.broker(), builder::broker);
    ifSet(settings.config(), file -> builder.config(Path.of(file)));
    ifSet(settings.command(), builder::command);
    if (settings.maxAttempts() != null) {
      builder.maxAttempts(settings.maxAttempts());
    }
    String database = settings.database().isEmpty() ? applicationDatabase() : settings.database();
    if (database.startsWith("jdbc:h2:")) {
      LogFactory.getLog(RelayLifecycle.class).warn("no relay is started, because the database is H2");
    } else {
      relay = builder.database(database).start();
    }
  }

  private void deliverToBean(Relay.Builder builder, String name) {
    Relay.Handler handler = beans.getBean(name, Relay.Handler.class);
    Class<?> type = AopProxyUtils.ultimateTargetClass(handler);
    if (Stream.<AnnotatedElement>of(type, ClassUtils.getMethod(type, "handle", Received.class))
        .anyMatch(element -> AnnotatedElementUtils.hasAnnotation(element, Async.class))) {
      throw new IllegalStateException(
          "the handler \"" + name + "\" is @Async, so an event would count as delivered before it is handled"
              + " (hint: remove the annotation; the relay already calls the handler on several threads)");
    }
    builder.handler(handler).handlerName(type.getName().replaceFirst("(?<=.)\\$.*", "") + "." + name);
  }

  private static void ifSet(String property, Consumer<String> setter) {
    if (!property.isEmpty()) {
      setter.accept(property);
    }
  }

  private String applicationDatabase() {
    DataSource source = TransactionManagers.dataSource(manager.get());
    if (source == null) {
      throw new IllegalStateException("the relay needs MongoDB's URI (hint: set postrider.relay.database)");
    }
    try {
      return JdbcUrl.of(source);
    } catch (SQLException e) {
      throw new IllegalStateException("cannot start the relay, because the data source gives no connection", e);
    }
  }

  @Override
  public void stop() {
    Relay running = relay;
    relay = null;
    if (running != null) {
      running.close();
    }
  }

  /** A context that fails to start destroys its beans, and may not stop them. With devtools, the JVM lives on. */
  @Override
  public void destroy() {
    stop();
  }

  @Override
  public boolean isRunning() {
    return relay != null;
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
