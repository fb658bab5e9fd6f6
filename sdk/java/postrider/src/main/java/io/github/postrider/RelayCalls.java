package io.github.postrider;

import java.time.Duration;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * The running calls of a handler: at most {@code concurrency} at once, and one for each event.
 *
 * <p>A relay repeats its request after the timeout, but a call cannot be cancelled. So the repeat waits for the
 * call that still runs, and an answer that came too late is kept for the next repeat. A call keeps its place
 * until it ends, whether or not a request waits for it.
 *
 * <p>An answer can also cross the relay's timeout on its way. So the success of a slow call serves all
 * repeats, while a failure serves one. A replay has another generation, and is no repeat.
 */
final class RelayCalls {
  private static final int DELIVERED = 204;
  private static final Answer BUSY = new Answer(503, Map.of());
  private static final Answer HUNG = new Answer(503, Map.of("Postrider-Retry", "hung"));
  // By then, another relay or an operator has taken the event.
  private static final long KEEP_NANOS = TimeUnit.MINUTES.toNanos(10);

  private final int concurrency;
  private final long timeout;
  private final Map<Name, Call> running = new HashMap<>();
  private final Map<Name, Late> late = new LinkedHashMap<>(); // In the order of their expiry.

  RelayCalls(int concurrency, Duration timeout) {
    this.concurrency = concurrency;
    this.timeout = timeout.toNanos();
  }

  record Answer(int status, Map<String, String> headers) {}

  // Two branches can send the same event, with other topics or headers.
  private record Name(String id, int generation, String topic, String key, Map<String, String> headers) {}

  private record Late(Answer answer, long expires) {}

  private static final class Call {
    final long deadline;
    @Nullable Answer answer;

    Call(long deadline) {
      this.deadline = deadline;
    }
  }

  /** Returns the answer to one request. A new call runs in this thread. */
  Answer answer(Received event, Supplier<Answer> handle) throws InterruptedException {
    var name = new Name(event.qualifiedId(), event.generation(), event.topic(), event.key(), event.headers());
    var call = new Call(System.nanoTime() + timeout);
    Answer known = begin(name, call);
    if (known != null) {
      return known;
    }
    Answer answer = BUSY;
    try {
      answer = handle.get();
      return answer;
    } finally {
      end(name, call, answer);
    }
  }

  /** Gives the call a place and returns null, or returns the answer that replaces the call. */
  private synchronized @Nullable Answer begin(Name name, Call call) throws InterruptedException {
    var oldest = late.values().iterator();
    while (oldest.hasNext() && reached(oldest.next().expires())) {
      oldest.remove();
    }
    // A refusal must come before the timeout, which the relay could hold against the event.
    if (!await(() -> late.containsKey(name) || running.containsKey(name) || running.size() < concurrency, timeout / 2)) {
      return allHung() ? HUNG : BUSY;
    }
    Late kept = late.get(name);
    if (kept != null) {
      forgetFailure(name);
      return kept.answer();
    }
    Call earlier = running.putIfAbsent(name, call);
    return earlier == null ? null : join(name, earlier, call.deadline);
  }

  private Answer join(Name name, Call call, long deadline) throws InterruptedException {
    if (!await(() -> call.answer != null, timeout / 2) && allHung()) {
      return HUNG;
    }
    await(() -> call.answer != null, timeout); // This outlasts the request.
    if (!reached(deadline)) {
      forgetFailure(name);
    }
    return call.answer == null ? BUSY : call.answer;
  }

  private synchronized void end(Name name, Call call, Answer answer) {
    call.answer = answer;
    running.remove(name);
    long margin = answer.status() == DELIVERED ? timeout / 2 : 0;
    if (reached(call.deadline - margin)) {
      late.put(name, new Late(answer, System.nanoTime() + KEEP_NANOS));
    }
    notifyAll();
  }

  private void forgetFailure(Name name) {
    late.computeIfPresent(name, (unused, kept) -> kept.answer().status() == DELIVERED ? kept : null);
  }

  private boolean allHung() {
    return running.values().stream().filter(call -> reached(call.deadline)).count() >= concurrency;
  }

  private static boolean reached(long time) {
    return System.nanoTime() - time >= 0;
  }

  private boolean await(BooleanSupplier condition, long nanos) throws InterruptedException {
    long end = System.nanoTime() + nanos;
    while (!condition.getAsBoolean() && !reached(end)) {
      TimeUnit.NANOSECONDS.timedWait(this, end - System.nanoTime());
    }
    return condition.getAsBoolean();
  }
}
