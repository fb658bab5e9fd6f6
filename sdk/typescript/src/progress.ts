import { AsyncLocalStorage } from "node:async_hooks";

/** How far the latest call of `process` has come. A call that fails stays at `started`. */
export interface Progress {
  state?: "started" | "applied" | "skipped";
}

/** Lets a webhook receiver compare its callback's result with what the inbox did during the request. */
export const requestProgress = new AsyncLocalStorage<Progress>();

/** Records the state of a call of `process`, if it belongs to a webhook request. */
export function reportProgress(state: Progress["state"]): void {
  const progress = requestProgress.getStore();
  if (progress) progress.state = state;
}

/** Runs a handler, so that a call of `process` inside it is not taken for the request's own. */
export function unreported<T>(handler: () => T): T {
  return requestProgress.run({}, handler);
}
