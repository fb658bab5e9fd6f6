package io.github.postrider.spring;

import java.util.Map;
import javax.sql.DataSource;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** A context with only the starter and a test's own beans. It starts in milliseconds. */
final class SmallContext extends AnnotationConfigApplicationContext {
  SmallContext() {
    register(PostriderAutoConfiguration.class);
  }

  void addManager(String name, DataSource source) {
    registerBean(name, JdbcTransactionManager.class, () -> new JdbcTransactionManager(source));
  }

  void set(String property, String value) {
    getEnvironment().getPropertySources().addFirst(new MapPropertySource(property, Map.of(property, value)));
  }

  void inTransaction(String manager, Runnable work) {
    new TransactionTemplate(getBean(manager, PlatformTransactionManager.class))
        .executeWithoutResult(_ -> work.run());
  }

  SpringOutbox outbox() {
    return getBean(SpringOutbox.class);
  }
}
