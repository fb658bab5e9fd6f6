package io.github.postrider.spring;

import io.github.postrider.Handlers;
import io.github.postrider.Names;
import io.github.postrider.Received;
import io.github.postrider.Relay;
import java.lang.reflect.AnnotatedElement;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.context.SmartLifecycle;
import org.springframework.core.annotation.AnnotatedElementUtils;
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
    Relay.Builder builder = Relay.builder().names(names).concurrency(settings.concurrency());
    ifSet(settings.handler(), name -> deliverToBean(builder, name));
    ifSet(settings.handlerName(), builder::handlerName);
    ifSet(settings.broker(), builder::broker);
    ifSet(settings.config(), file -> builder.config(Path.of(file)));
    ifSet(settings.command(), builder::command);
    if (settings.timeout() != null) {
      builder.timeout(settings.timeout());
    }
    if (settings.onFailure() != null) {
      builder.onFailure(settings.onFailure());
    }
    if (settings.maxAttempts() != null) {
      builder.maxAttempts(settings.maxAttempts());
    }
    ApplicationDatabase database = database();
    ifSet(database.url(), builder::database);
    ifSet(database.currentSchema(), builder::currentSchema);
    if (database.url().startsWith("jdbc:h2:")) {
      LogFactory.getLog(RelayLifecycle.class).warn("no relay is started, because the database is H2");
    } else {
      relay = builder.start();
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
    Class<?> owner = handler instanceof Handlers table ? table.owner() : type;
    builder.handler(handler).handlerName(owner.getName().replaceFirst("(?<=.)\\$.*", "") + "." + name);
  }

  private static void ifSet(String property, Consumer<String> setter) {
    if (!property.isEmpty()) {
      setter.accept(property);
    }
  }

  /** The command prefers the configuration file's databases if there are several, or if it gets no URL. */
  private ApplicationDatabase database() {
    if (!settings.database().isEmpty()) {
      return new ApplicationDatabase(settings.database(), "");
    }
    try {
      return ApplicationDatabase.of(manager.get());
    } catch (SQLException e) {
      throw new IllegalStateException("cannot start the relay, because the data source gives no connection"
          + " (hint: set postrider.relay.database, so that the relay can wait for it)", e);
    } catch (RuntimeException e) {
      if (settings.config().isEmpty()) {
        throw new IllegalStateException("the relay needs the database's URL, and the application does not tell one"
            + " (hint: set postrider.relay.database, or list several databases in postrider.relay.config)", e);
      }
      LogFactory.getLog(RelayLifecycle.class).info("the relay uses the databases of its file: " + e.getMessage());
      return new ApplicationDatabase("", "");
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
}
