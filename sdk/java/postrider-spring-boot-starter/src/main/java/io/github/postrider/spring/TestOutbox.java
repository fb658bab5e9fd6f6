package io.github.postrider.spring;

import io.github.postrider.Event;
import io.github.postrider.WrittenEvents;
import java.util.List;
import java.util.concurrent.Callable;

/** The events that a test has written, also in a transaction that will roll back. See {@link OutboxTest}. */
public final class TestOutbox extends WrittenEvents {
  private TestOutbox(Callable<List<Event>> outbox) {
    super(outbox);
  }

  /** Starts to watch an outbox, for an application with several or a test without JUnit. */
  public static TestOutbox watch(SpringOutbox outbox) {
    return new TestOutbox(outbox.reader());
  }

  /**
   * Passes the events through the handler's signature check and inbox. The handler joins the test's
   * transaction, if there is one, and its unchecked exceptions propagate.
   */
  public void deliver(WebhookHandler handler, Delivery... options) {
    deliver(handler.webhook(), handler::receiveInTest, options);
  }
}
