package io.github.postrider;

import java.util.List;
import java.util.Map;

/** The HTTP response that tells the sender what to do with an event whose handler or commit has failed. */
public record FailureResponse(int status, Map<String, String> headers) {
  /**
   * Returns 503 for a {@link RetryLaterException}, a failed connection, a timeout or a write conflict, 413 for a
   * {@link NeverRetryException}, and otherwise 500. The outermost exception that says anything decides. If the event
   * may have caused what looks like an outage, a header tells the relay to check that.
   *
   * <p>If the rollback fails too, add its exception as a suppressed one, because it can reveal an outage.
   */
  public static FailureResponse of(Throwable failure) {
    List<Throwable> causes = Outages.causes(failure);
    boolean disconnected = Outages.preventedRollback(causes);
    for (Throwable cause : causes) {
      if (cause instanceof NeverRetryException && !disconnected) {
        // The relay retries every other status. The header tells this 413 from that of a size limit.
        return new FailureResponse(413, Map.of("Postrider-Retry", "never"));
      }
      if (cause instanceof RetryLaterException later && !later.delay().isZero()) {
        long seconds = later.delay().minusNanos(1).toSeconds() + 1;
        return new FailureResponse(503, Map.of("Retry-After", Long.toString(seconds)));
      }
      if (cause instanceof RetryLaterException || Outages.isOutage(cause)) {
        return outage(causes);
      }
    }
    if (disconnected || Outages.timedOut(failure) || causes.stream().anyMatch(Outages::isLookalike)) {
      return outage(causes);
    }
    return new FailureResponse(500, Map.of());
  }

  private static FailureResponse outage(List<Throwable> causes) {
    boolean certain = causes.stream().anyMatch(Outages::isCertain);
    return new FailureResponse(503, certain ? Map.of() : Map.of("Postrider-Retry", "guess"));
  }
}
