package io.github.postrider.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.net.URI;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicReference;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.annotation.TransactionManagementConfigurer;
import org.springframework.transaction.support.TransactionTemplate;

class DataSourceTest {
  private final DataSource first = Shop.JPA.bean(DataSource.class);
  private final DataSource second = Shop.JDBC.bean(DataSource.class);
  private final SmallContext context = new SmallContext();
  private final String key = UUID.randomUUID().toString();

  @OutboxEvent(topic = "orders", key = "id", outbox = "secondOutbox")
  record Archived(String id) {}

  record Writer(SpringOutbox outbox) {}

  @AfterEach
  void close() {
    context.close();
  }

  @Test
  void anUnusedOutboxNeedsNoChoice() {
    addBothManagers();
    context.refresh();
    context.inTransaction("first", () -> assertCounts(0, 0));
    assertThatThrownBy(this::write).hasMessageContaining("[first, second]");
  }

  @Test
  void anUnusedOutboxNeedsNoManager() {
    context.refresh();
    assertThatThrownBy(this::write).hasMessageContaining("MongoTransactionManager");
  }

  @Test
  void severalManagersNeedAChoice() {
    context.registerBean(Writer.class);
    addBothManagers();
    assertThatThrownBy(context::refresh).hasMessageContainingAll("[first, second]", "@Primary");
  }

  @ParameterizedTest
  @ValueSource(strings = {"primary", "property", "configurer"})
  void joinsOnlyTheChosenDataSource(String choice) {
    addBothManagers();
    switch (choice) {
      case "primary" -> context.getBeanDefinition("second").setPrimary(true);
      case "property" -> context.set("postrider.transaction-manager", "second");
      default ->
          context.registerBean(
              TransactionManagementConfigurer.class,
              () -> () -> context.getBean("second", TransactionManager.class));
    }
    context.refresh();
    Runnable refused = () -> {
      // This query binds a connection of the right data source that is outside the transaction.
      assertThat(Shop.JDBC.events(key)).isEmpty();
      assertThatThrownBy(this::write).hasMessageContaining("\"first\" is on another DataSource");
    };

    context.inTransaction("first", refused);
    context.inTransaction("second", () -> {
      context.inTransaction("first", refused);
      write();
    });
    context.inTransaction("first", () -> context.inTransaction("second", this::write));
    assertCounts(0, 2);
  }

  @Test
  void eachDatabaseCanHaveAnOutbox() {
    addBothManagers();
    context.set("postrider.transaction-manager", "first");
    context.registerBean(tools.jackson.databind.json.JsonMapper.class);
    context.registerBean("secondOutbox", SpringOutbox.class, () ->
        context.getBean(Postrider.class)
            .using(context.getBean("second", JdbcTransactionManager.class)).outbox());
    context.refresh();
    context.inTransaction("second", () -> context.publishEvent(new Archived(key)));
    assertCounts(0, 1);
  }

  @ParameterizedTest
  @ValueSource(strings = {"plain", "lazy", "aware", "advised"})
  void seesThroughProxies(String chosen) {
    context.addManager("plain", first);
    context.addManager("lazy", new LazyConnectionDataSourceProxy(first));
    context.addManager("aware",
        new TransactionAwareDataSourceProxy(new LazyConnectionDataSourceProxy(first)));
    context.addManager("advised", (DataSource) new ProxyFactory(first).getProxy());
    context.set("postrider.transaction-manager", chosen);
    context.refresh();
    for (String manager : context.getBeanNamesForType(TransactionManager.class)) {
      TransactionTest.failAfter(work -> context.inTransaction(manager, work), this::write);
      context.inTransaction(manager, this::write);
    }
    Shop.JPA.service().required(this::write);
    assertCounts(5, 0);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void staysOnTheRouteOfTheTransaction(boolean lazy) {
    var route = new AtomicReference<>("second");
    var router = new AbstractRoutingDataSource() {
      @Override
      protected Object determineCurrentLookupKey() {
        return route.get();
      }
    };
    router.setTargetDataSources(Map.of("first", first, "second", second));
    router.afterPropertiesSet();
    DataSource source = lazy ? new LazyConnectionDataSourceProxy(router) : router;
    context.addManager("routing", source);
    context.refresh();

    context.inTransaction("routing", () -> {
      new JdbcTemplate(source).execute("SELECT 1");
      route.set("first");
      write();
    });
    assertCounts(0, 1);
    context.inTransaction("routing", this::write);
    assertCounts(1, 1);
  }

  @Test
  void refusesAManagerThatIsNotABean() {
    var template = new TransactionTemplate(new JdbcTransactionManager(second));
    assertThatThrownBy(
        () -> template.executeWithoutResult(_ -> Shop.JDBC.outbox().write(Shop.event(key))))
        .hasMessageContaining("not a Spring bean");
  }

  @Test
  void refusesToStartWithoutAManager() {
    context.registerBean(Writer.class);
    assertThatThrownBy(context::refresh).hasMessageContainingAll("configure a JDBC DataSource", "@WebMvcTest");
  }

  @Test
  void refusesToStartWithR2dbc() {
    String server = URI.create(Shop.JDBC.url().substring("jdbc:".length())).getAuthority();
    String url = "--spring.r2dbc.url=r2dbc:postgresql://unused@" + server + "/unused";
    assertThatThrownBy(() -> Shop.application(ShopApplication.class).sources(Writer.class).run(url))
        .hasMessageContainingAll("R2dbcTransactionManager", "R2DBC and JTA are not supported");
  }

  private void addBothManagers() {
    context.addManager("first", first);
    context.addManager("second", second);
  }

  private void write() {
    context.outbox().write(Shop.event(key));
  }

  private void assertCounts(int inFirst, int inSecond) {
    assertThat(Shop.JPA.events(key)).hasSize(inFirst);
    assertThat(Shop.JDBC.events(key)).hasSize(inSecond);
  }
}
