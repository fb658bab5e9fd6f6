package io.github.postrider.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.read.ListAppender;
import io.github.postrider.Received;
import io.github.postrider.Testing;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.slf4j.LoggerFactory;

/** A JPA application that also has JDBC transaction managers. */
class MixedManagersTest {
  private final Shop shop = Shop.JPA;
  private final String id = shop.newOrder();
  private final SmallContext context = new SmallContext();

  @BeforeEach
  void addManagers() {
    context.addManager("jdbc", shop.bean(DataSource.class));
    context.addManager("other", Shop.JDBC.bean(DataSource.class));
    context.set("postrider.transaction-manager", "jdbc");
    context.refresh();
  }

  @AfterEach
  void close() {
    context.close();
  }

  @Test
  void refusesAWriteInBeforeAndAfterATransactionOnTheSameConnection() {
    assertRefused(() -> underJdbc(this::write));
    assertRefused(this::write, () -> underJdbc(() -> {}));
    assertRefused(() -> underJdbc(() -> {}), this::write);
  }

  @Test
  void allowsAnInnerTransactionOnItsOwnConnection() {
    shop.service().required(() -> {
      write();
      shop.service().notSupported(() -> underJdbc(this::write));
      context.inTransaction("other", () -> {});
      write();
    });
    assertThat(shop.events(id)).hasSize(3);
  }

  @Test
  void anInnerManagerCannotCommitTheClaim() {
    SpringInbox inbox = shop.bean(Postrider.class).inbox("billing");
    Received event = Testing.received(Shop.event(id));
    assertThatThrownBy(() -> inbox.process(event, _ -> underJdbc(() -> {})))
        .hasMessageContaining("use one connection");
    assertThat(inbox.process(event, _ -> {})).isTrue();
  }

  @Test
  void entitiesCanBeReadButNotChangedUnderTheJdbcManager() {
    underJdbc(() -> {
      assertThat(shop.entity(id).state).isEqualTo("new");
      write();
    });
    Runnable pay = () -> {
      Access.JPA.pay(id);
      write();
    };
    assertThatThrownBy(() -> underJdbc(pay)).hasMessageContaining("does not save");
    assertThat(shop.events(id)).hasSize(1);
  }

  @Test
  void reportsEventsThatOutliveARollbackInAnotherDatabase() {
    var log = new ListAppender<ILoggingEvent>();
    log.start();
    ((Logger) LoggerFactory.getLogger(OpenTransaction.class)).addAppender(log);
    context.inTransaction("other", () -> underJdbc(this::write));
    TransactionTest.failAfter(shop.service()::required, () -> shop.service().requiresNew(this::write));
    assertThat(log.list).isEmpty();
    TransactionTest.failAfter(work -> context.inTransaction("other", work), () -> underJdbc(this::write));
    log.stop();
    assertThat(log.list.toString()).contains("\"other\" failed, but the events that \"jdbc\" committed");
  }

  private void assertRefused(Runnable... steps) {
    assertThatThrownBy(() -> shop.service().required(() -> List.of(steps).forEach(Runnable::run)))
        .hasMessageContaining("use one connection");
    assertThat(shop.events(id)).isEmpty();
  }

  private void underJdbc(Runnable work) {
    context.inTransaction("jdbc", work);
  }

  private void write() {
    shop.outbox().write(Shop.event(id));
  }
}
