package io.github.postrider.spring;

import io.github.postrider.Outbox;
import org.flywaydb.core.api.callback.Callback;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.sql.init.dependency.DependsOnDatabaseInitialization;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Lazy;
import org.springframework.core.env.Environment;
import org.springframework.util.ClassUtils;

/**
 * Provides the beans {@link SpringOutbox} and {@link Postrider}. It refers to no other auto-configuration,
 * because their packages differ between Spring Boot 3 and 4.
 */
@AutoConfiguration
@EnableConfigurationProperties(PostriderProperties.class)
public final class PostriderAutoConfiguration {
  PostriderAutoConfiguration() {}

  @Bean
  static TransactionTracker postriderTransactionTracker(Environment environment) {
    return new TransactionTracker(environment);
  }

  @Bean
  @ConditionalOnMissingBean
  PayloadSerializer postriderPayloadSerializer(BeanFactory beans) {
    return new JacksonSerializer(beans);
  }

  @Bean
  @DependsOnDatabaseInitialization
  Postrider postrider(
      ListableBeanFactory beans, PostriderProperties properties, PayloadSerializer serializer) {
    Outbox.Builder writer =
        Outbox.builder()
            .names(properties.names())
            .maxPayload(Math.toIntExact(properties.maxPayload().toBytes()))
            .maxHeaders(Math.toIntExact(properties.maxHeaders().toBytes()));
    ClassLoader loader = getClass().getClassLoader();
    if (properties.trace() && ClassUtils.isPresent("io.micrometer.tracing.Tracer", loader)) {
      writer.trace(new MicrometerTrace(beans));
    }
    return new Postrider(
        () -> TransactionManagers.find(beans, properties.transactionManager()), writer.build(), serializer);
  }

  // Only an application that uses the outbox needs a suitable transaction manager.
  @Bean
  @Lazy
  @ConditionalOnMissingBean
  SpringOutbox postriderOutbox(Postrider postrider) {
    return postrider.outbox();
  }

  @Bean
  @ConditionalOnMissingBean
  RelayLifecycle postriderRelay(PostriderProperties properties, Postrider postrider, BeanFactory beans) {
    return new RelayLifecycle(properties, postrider::manager, beans);
  }

  // A parent context also receives its children's events, so a second listener would write them twice.
  @Bean
  @ConditionalOnMissingBean
  OutboxEventListener postriderEventListener(BeanFactory beans) {
    return new OutboxEventListener(beans);
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "org.flywaydb.core.Flyway")
  @ConditionalOnProperty(name = "postrider.flyway", havingValue = "true")
  static class FlywayMigrations {
    @Bean
    Callback postriderFlywayCallback(PostriderProperties properties) {
      return PostriderFlyway.callback(properties.names());
    }
  }
}
