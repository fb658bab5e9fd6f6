package io.github.postrider.mixed;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.postrider.Event;
import io.github.postrider.MongoTesting;
import io.github.postrider.Names;
import io.github.postrider.mongodb.MongoShop;
import io.github.postrider.spring.Postrider;
import io.github.postrider.spring.PostriderAutoConfiguration;
import io.github.postrider.spring.SpringOutbox;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.data.mongodb.MongoTransactionManager;
import org.springframework.data.mongodb.core.SimpleMongoClientDatabaseFactory;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** An application with a migrated SQL database and a migrated MongoDB database. */
class BothDatabasesTest {
  @Test
  void eachOutboxJoinsOnlyTheTransactionsOfItsDatabase() throws Exception {
    var source = new DriverManagerDataSource(System.getenv("POSTRIDER_JDBC_POSTGRES"));
    var factory = new SimpleMongoClientDatabaseFactory(System.getenv("POSTRIDER_JAVA_MONGODB"));
    var jdbc = new JdbcTransactionManager(source);
    var mongo = new MongoTransactionManager(factory);
    try (var context = new AnnotationConfigApplicationContext()) {
      context.register(PostriderAutoConfiguration.class);
      context.registerBean("jdbc", JdbcTransactionManager.class, () -> jdbc, bean -> bean.setPrimary(true));
      context.registerBean("mongo", MongoTransactionManager.class, () -> mongo);
      context.refresh();
      SpringOutbox sqlOutbox = context.getBean(SpringOutbox.class);
      SpringOutbox mongoOutbox = context.getBean(Postrider.class).using(mongo).outbox();

      write(jdbc, sqlOutbox, "sql");
      write(mongo, mongoOutbox, "mongo");
      assertThatThrownBy(() -> write(mongo, sqlOutbox, "wrong")).hasMessageContaining("\"mongo\" is on another");
      assertThatThrownBy(() -> write(jdbc, mongoOutbox, "wrong")).hasMessageContaining("\"jdbc\" is on another");

      assertThat(new JdbcTemplate(source).queryForList("SELECT key FROM outbox", String.class))
          .containsExactly("sql");
      assertThat(MongoTesting.written(factory.getMongoDatabase(), Names.DEFAULT))
          .map(Event::key)
          .containsExactly("mongo");
    } finally {
      factory.destroy();
    }
  }

  // A driver is enough, because an embedded database or a container needs no setting.
  @Test
  void springBootConfiguresADataSourceIfThereIsADriver() {
    assertThatThrownBy(() -> MongoShop.application().run()).hasStackTraceContaining("DataSourceProperties");
  }

  private static void write(PlatformTransactionManager manager, SpringOutbox outbox, String key) {
    Event event = Event.builder("orders").key(key).payload("{}").build();
    new TransactionTemplate(manager).executeWithoutResult(_ -> outbox.write(event));
  }
}
