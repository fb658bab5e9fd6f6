package io.github.postrider.spring;

import java.util.stream.Stream;
import javax.sql.DataSource;
import org.flywaydb.core.api.callback.Context;
import org.flywaydb.core.api.configuration.Configuration;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/**
 * Chooses the connections for Postrider's migrations, which run in a callback of the application's Flyway.
 *
 * <p>That Flyway holds up to three connections meanwhile, and ours takes two more. A smaller pool would never give
 * them, so the migrations then use the callback's connection. A larger one is still preferred, because Flyway may
 * have given its own connections another role.
 */
final class FlywayConnections {
  private static final int NEEDED = 5;

  private FlywayConnections() {}

  static DataSource of(Context callback) {
    Configuration application = callback.getConfiguration();
    // Flyway has moved its connections to that schema, and the tables do not belong there.
    boolean namesSchema = application.getDefaultSchema() != null || application.getSchemas().length > 0;
    if (namesSchema || !isSmallPool(application.getDataSource())) {
      return application.getDataSource();
    }
    return new SingleConnectionDataSource(callback.getConnection(), true);
  }

  private static boolean isSmallPool(DataSource source) {
    while (source instanceof DelegatingDataSource wrapper && wrapper.getTargetDataSource() != null) {
      source = wrapper.getTargetDataSource();
    }
    var pool = new BeanWrapperImpl(source);
    return Stream.of("maximumPoolSize", "maxActive", "maxTotal") // HikariCP, Tomcat and DBCP
        .filter(pool::isReadableProperty)
        .anyMatch(name -> pool.getPropertyValue(name) instanceof Integer size && size < NEEDED);
  }
}
