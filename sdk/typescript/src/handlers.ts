// A table of handlers by event type. It chooses as Go's consumer.Mux does.
import type { Delivery } from "./calls.js";
import type { ReceivedEvent, RelayedEvent } from "./cloudevent.js";
import type { TypeRule } from "./frames.js";

/** Configures `byType`. */
export interface ByTypeOptions {
  /** Types or patterns whose events count as delivered, unless another running instance handles them. */
  ignore?: readonly string[] | undefined;
}

/** The rules that the relay announces for a handler. A plain function has none. */
export const typeRules = new WeakMap<object, TypeRule[] | undefined>();

class UnknownTypeError extends Error {
  override readonly name = "UnknownTypeError";
}

type Handles<E, R> = (event: E, delivery: Delivery) => R;

/** Lets only the table's use decide a type, so that its functions need not agree. */
type FromUse<T> = [T][T extends unknown ? 0 : never];

const ignored = () => true; // which a webhook takes for done

/**
 * Returns a handler for a relay or a webhook that chooses a function by the event's type, and fails for other types. In a type,
 * `*` matches any text. An exact type wins over patterns, a longer pattern over a shorter one, and otherwise the first.
 *
 * Failing keeps an old instance from losing an event of a type that only the new code knows, as during a deploy.
 * A type in `ignore` bypasses the inbox, like a webhook's function that returns true without calling `process`. That saves a
 * transaction, but a rebuild leaves such events out.
 */
export function byType<E extends ReceivedEvent = RelayedEvent, R = unknown>(
  handlers: Readonly<Record<string, Handles<FromUse<E>, FromUse<R>>>>,
  { ignore = [] }: ByTypeOptions = {},
): Handles<E, R | true> {
  const entries = entriesOf(handlers as Record<string, Handles<E, unknown>>, ignore);
  const patterns = [...entries].filter(([type]) => type.includes("*")).sort(([a], [b]) => Buffer.byteLength(b) - Buffer.byteLength(a));
  const handle: Handles<E, R | true> = (event, delivery) => {
    const handler = entries.get(event.type) ?? patterns.find(([pattern]) => matches(pattern, event.type))?.[1];
    if (!handler) throw new UnknownTypeError(`no handler for event type ${JSON.stringify(event.type)} (hint: register one, or ignore the type)`);
    return handler(event, delivery) as R | true;
  };
  typeRules.set(handle, [...entries].map(([type, handler]) => ({ type, ignored: handler === ignored })));
  return handle;
}

function entriesOf<E>(handlers: Record<string, Handles<E, unknown>>, ignore: unknown): Map<string, Handles<E, unknown>> {
  const entries = new Map(Object.entries(handlers));
  for (const [type, handler] of entries) {
    if (typeof handler !== "function") throw new TypeError(`byType: the handler of event type ${JSON.stringify(type)} is not a function`);
  }
  if (!Array.isArray(ignore) || !ignore.every((type) => typeof type === "string")) throw new TypeError("byType: ignore is not a list of event types");
  for (const type of ignore) {
    if (entries.has(type)) throw new TypeError(`byType: event type ${JSON.stringify(type)} is registered twice`);
    entries.set(type, ignored);
  }
  if (entries.size === 0) throw new TypeError("byType: no event type (hint: pass an object with a function for each type)");
  return entries;
}

function matches(pattern: string, type: string): boolean {
  const [first = "", ...pieces] = pattern.split("*");
  const last = pieces.pop() ?? "";
  if (!type.startsWith(first)) return false;
  let rest = type.slice(first.length);
  for (const piece of pieces) {
    const at = rest.indexOf(piece);
    if (at < 0) return false;
    rest = rest.slice(at + piece.length);
  }
  return rest.endsWith(last);
}
