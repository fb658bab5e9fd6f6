package io.github.postrider.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Marks an application event that is written to the outbox as JSON when it is published. The write joins the
 * publisher's transaction. Other listeners still receive the event.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.TYPE)
public @interface OutboxEvent {
  /** The topic. */
  String topic();

  /**
   * A SpEL expression on the event, such as {@code "orderId"}, or a template, such as {@code "#{orderId}"}.
   * Without a key, events have no order.
   */
  String key() default "''";

  /** The event type. The default is the simple name of the event's class. */
  String type() default "";

  /** The name of a {@link SpringOutbox} bean, for an application that has several. */
  String outbox() default "";
}
