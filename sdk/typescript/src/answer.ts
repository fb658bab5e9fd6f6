// The HTTP answers by which a handler tells a relay whether to retry.
import { NeverRetryError, type RetryLaterError } from "./errors.js";
import { GuessedOutageError, StatementTimeoutError } from "./failure.js";
import { NotForwardedError } from "./tasks.js";

export type Answer = [status: number, text?: string, headers?: Record<string, string>];

export const longestDelaySeconds = 3600; // A relay waits no longer.

export function answerTo(verdict: RetryLaterError | NeverRetryError): Answer {
  // The header tells this 413 from that of a size limit.
  if (verdict instanceof NeverRetryError) return [413, "webhook: the handler refused the event permanently", { "postrider-retry": "never" }];
  if (verdict instanceof NotForwardedError) return [503, `webhook: ${verdict.message}`, { "postrider-retry": "unforwarded" }];
  if (verdict instanceof GuessedOutageError || verdict instanceof StatementTimeoutError) {
    return [503, "webhook: a server may be down", { "postrider-retry": "guess" }]; // The relay checks it against the other events of the type.
  }
  const seconds = Math.min(Math.ceil((verdict.delay ?? 0) / 1000), longestDelaySeconds);
  return [503, "webhook: the event cannot be applied now", seconds > 0 ? { "retry-after": String(seconds) } : {}];
}
