package io.github.postrider.spring;

import io.github.postrider.Inbox;
import io.github.postrider.Outbox;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionManager;

/** The bean that creates outboxes and inboxes with the application's settings. */
public class Postrider {
  private final Supplier<TransactionManager> manager;
  private final Outbox writer;
  private final PayloadSerializer serializer;

  Postrider(Supplier<TransactionManager> manager, Outbox writer, PayloadSerializer serializer) {
    this.manager = manager;
    this.writer = writer;
    this.serializer = serializer;
  }

  /** Returns a factory for the database of another transaction manager, which must be a bean. */
  public Postrider using(PlatformTransactionManager other) {
    return new Postrider(() -> other, writer, serializer);
  }

  /** Returns the outbox of this factory's database. */
  public SpringOutbox outbox() {
    return new SpringOutbox(manager(), writer, serializer);
  }

  /** Returns the inbox of a consumer. Each consumer name applies an event once. */
  public SpringInbox inbox(String consumer) {
    return inbox(consumer, options -> {});
  }

  /** Returns the inbox of a consumer with further options, such as version checks. */
  public SpringInbox inbox(String consumer, Consumer<Inbox.Builder> options) {
    Inbox.Builder builder = Inbox.builder(consumer).names(writer.names());
    options.accept(builder);
    return new SpringInbox(manager(), builder.build());
  }

  PlatformTransactionManager manager() {
    return TransactionManagers.requireSupported(manager.get());
  }
}
