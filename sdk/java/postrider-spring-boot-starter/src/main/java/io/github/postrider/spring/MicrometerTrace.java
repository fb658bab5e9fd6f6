package io.github.postrider.spring;

import io.micrometer.tracing.Span;
import io.micrometer.tracing.TraceContext;
import io.micrometer.tracing.Tracer;
import io.micrometer.tracing.propagation.Propagator;
import java.util.Map;
import java.util.function.Consumer;
import org.springframework.beans.factory.BeanFactory;

/** Adds the current span as W3C headers, which the relay reads, even if the application propagates B3. */
final class MicrometerTrace implements Consumer<Map<String, String>> {
  private final Tracer tracer;
  private final Propagator propagator;

  MicrometerTrace(BeanFactory beans) {
    tracer = beans.getBeanProvider(Tracer.class).getIfUnique(() -> Tracer.NOOP);
    propagator = beans.getBeanProvider(Propagator.class).getIfUnique(() -> Propagator.NOOP);
  }

  @Override
  public void accept(Map<String, String> headers) {
    Span span = tracer.currentSpan();
    if (span == null) {
      return;
    }
    TraceContext context = span.context();
    if (context.traceId().chars().allMatch(digit -> digit == '0')) {
      return;
    }
    String traceId = "0".repeat(32 - context.traceId().length()) + context.traceId();
    String flags = Boolean.TRUE.equals(context.sampled()) ? "01" : "00";
    headers.put("traceparent", String.join("-", "00", traceId, context.spanId(), flags));
    propagator.inject(context, headers, (_, name, value) -> {
      if (name.equals("tracestate")) {
        headers.put(name, value);
      }
    });
  }
}
