package io.github.postrider.spring;

import java.util.Set;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.autoconfigure.AutoConfigurationImportFilter;
import org.springframework.boot.autoconfigure.AutoConfigurationMetadata;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.context.properties.source.ConfigurationPropertyState;
import org.springframework.context.EnvironmentAware;
import org.springframework.context.ResourceLoaderAware;
import org.springframework.core.env.Environment;
import org.springframework.core.io.ResourceLoader;

/**
 * Lets an application without SQL start. The starter brings a connection pool, so Spring Boot would
 * try to create a DataSource. That cannot succeed without a JDBC driver or a setting, and is then skipped.
 */
final class UnusedDataSourceFilter
    implements AutoConfigurationImportFilter, EnvironmentAware, ResourceLoaderAware {
  // The first name is that of Spring Boot 3, and the second that of 4.
  private static final Set<String> DATA_SOURCE = Set.of(
      "org.springframework.boot.autoconfigure.jdbc.DataSourceAutoConfiguration",
      "org.springframework.boot.jdbc.autoconfigure.DataSourceAutoConfiguration");

  private boolean hasSettings;
  private boolean hasDriver;

  @Override
  public void setEnvironment(Environment environment) {
    var prefix = ConfigurationPropertyName.of("spring.datasource");
    for (var source : ConfigurationPropertySources.get(environment)) {
      hasSettings |= source.containsDescendantOf(prefix) == ConfigurationPropertyState.PRESENT;
    }
  }

  @Override
  public void setResourceLoader(ResourceLoader resources) {
    hasDriver = resources.getResource("classpath:META-INF/services/java.sql.Driver").exists();
  }

  @Override
  public boolean[] match(@Nullable String[] candidates, AutoConfigurationMetadata metadata) {
    boolean needed = hasSettings || hasDriver;
    boolean[] keep = new boolean[candidates.length];
    for (int i = 0; i < keep.length; i++) {
      String name = candidates[i];
      keep[i] = needed || name == null || !DATA_SOURCE.contains(name);
    }
    return keep;
  }
}
