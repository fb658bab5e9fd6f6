package io.github.postrider.spring;

import io.github.postrider.Names;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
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

  /** The relay that runs beside the application if it has a broker or a configuration file. */
  record Relay(
      @DefaultValue("true") boolean enabled,
      @DefaultValue("") String broker,
      @DefaultValue("") String config,
      @DefaultValue("") String database,
      @DefaultValue("") String command) {}

  Names names() {
    return new Names(schema, table, prefix, inbox);
  }
}
