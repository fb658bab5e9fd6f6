package io.github.postrider.spring;

import io.github.postrider.Names;
import io.github.postrider.Relay.OnFailure;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.boot.convert.DurationUnit;
import org.springframework.util.unit.DataSize;

/** The settings under {@code postrider}. An empty name selects the default. */
@ConfigurationProperties("postrider")
record PostriderProperties(
    @DefaultValue("") String transactionManager,
    @DefaultValue("") String schema,
    @DefaultValue("") String table,
    @DefaultValue("") String prefix,
    @DefaultValue("") String inbox,
    @DefaultValue("1MB") DataSize maxPayload,
    @DefaultValue("32KB") DataSize maxHeaders,
    @DefaultValue("true") boolean trace,
    @DefaultValue Relay relay) {

  /** The relay that runs with the application if it has a handler, a broker or a configuration file. */
  record Relay(
      @DefaultValue("true") boolean enabled,
      @DefaultValue("") String handler,
      @DefaultValue("") String handlerName,
      @DefaultValue("8") int concurrency,
      @DefaultValue("") String broker,
      @DefaultValue("") String config,
      @DefaultValue("") String database,
      @DefaultValue("") String command,
      @DurationUnit(ChronoUnit.SECONDS) @Nullable Duration timeout,
      @Nullable OnFailure onFailure,
      @Nullable Integer maxAttempts) {}

  Names names() {
    return new Names(schema, table, prefix, inbox);
  }
}
