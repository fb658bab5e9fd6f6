package io.github.postrider.spring;

import io.github.postrider.Dialect;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import org.flywaydb.core.Flyway;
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
    // The signatures of Callback differ between Flyway's versions, so no compiled class fits them all.
    Class<?>[] types = {Callback.class};
    return (Callback) Proxy.newProxyInstance(Callback.class.getClassLoader(), types, PostriderFlyway::invoke);
  }

  private static @Nullable Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
    return switch (method.getName()) {
      // Running earlier would make the application's Flyway refuse a schema that is no longer empty.
      case "supports" -> arguments[0] == Event.AFTER_MIGRATE;
      case "canHandleInTransaction" -> false;
      case "handle" -> {
        migrate((Context) arguments[1]);
        yield null;
      }
      case "getCallbackName", "toString" -> "postrider";
      case "equals" -> proxy == arguments[0];
      case "hashCode" -> System.identityHashCode(proxy);
      default -> InvocationHandler.invokeDefault(proxy, method, arguments);
    };
  }

  private static void migrate(Context context) {
    Flyway.configure(Dialect.class.getClassLoader())
        .dataSource(context.getConfiguration().getDataSource())
        .locations("classpath:db/postrider/flyway/" + vendor(context.getConnection()))
        .failOnMissingLocations(true)
        .placeholderReplacement(false)
        .table("postrider_flyway_history")
        .baselineOnMigrate(true)
        .baselineVersion("0")
        .load()
        .migrate();
  }

  private static String vendor(Connection connection) {
    try {
      return switch (Dialect.of(connection)) {
        case POSTGRES -> "postgresql";
        case MYSQL -> "mysql";
        case SQLITE -> "sqlite";
        case H2 -> "h2";
      };
    } catch (SQLException e) {
      throw new FlywayException("cannot identify the database for Postrider's migrations", e);
    }
  }
}
