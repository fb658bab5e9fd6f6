package io.github.postrider.spring;

import io.github.postrider.FlywayMigrations;
import io.github.postrider.Names;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.SQLException;
import org.flywaydb.core.api.FlywayException;
import org.flywaydb.core.api.callback.Callback;
import org.flywaydb.core.api.callback.Context;
import org.flywaydb.core.api.callback.Event;
import org.jspecify.annotations.Nullable;

/**
 * Applies Postrider's migrations after the application's, with the same data source. They have their own
 * history table, so their versions never collide with the application's.
 */
public final class PostriderFlyway {
  private PostriderFlyway() {}

  /** Returns a callback for the application's Flyway. The property {@code postrider.flyway} registers one. */
  public static Callback callback() {
    return callback(Names.DEFAULT);
  }

  /** Returns a callback that creates the tables with these names. */
  public static Callback callback(Names names) {
    // The signatures of Callback differ between Flyway's versions, so no compiled class fits them all.
    Class<?>[] types = {Callback.class};
    InvocationHandler handler = (proxy, method, arguments) -> invoke(names, proxy, method, arguments);
    return (Callback) Proxy.newProxyInstance(Callback.class.getClassLoader(), types, handler);
  }

  @SuppressWarnings("ReferenceEquality") // The proxy's own equals would call this method again.
  private static @Nullable Object invoke(Names names, Object proxy, Method method, Object[] arguments) throws Throwable {
    return switch (method.getName()) {
      // Validation is the only event before Flyway checks that a new schema is empty.
      case "supports" -> arguments[0] == Event.BEFORE_VALIDATE || arguments[0] == Event.AFTER_MIGRATE;
      case "canHandleInTransaction" -> false;
      case "handle" -> {
        handle(names, (Event) arguments[0], (Context) arguments[1]);
        yield null;
      }
      case "getCallbackName", "toString" -> "postrider";
      case "equals" -> proxy == arguments[0];
      case "hashCode" -> System.identityHashCode(proxy);
      default -> InvocationHandler.invokeDefault(proxy, method, arguments);
    };
  }

  private static void handle(Names names, Event event, Context context) {
    try {
      if (event == Event.BEFORE_VALIDATE) {
        FlywayMigrations.prepare(context.getConfiguration());
      } else {
        FlywayMigrations.migrate(FlywayConnections.of(context), names);
      }
    } catch (SQLException e) {
      throw new FlywayException("cannot inspect the database for Postrider's migrations", e);
    }
  }
}
