// The OpenTelemetry API registers itself under a global symbol, through which its copies and
// versions find each other. Reading it there needs no import, so it survives bundling.

interface Span {
  spanContext(): { traceId: string; spanId: string; traceFlags: number; traceState?: { serialize(): string } };
}
interface Registry {
  context?: { active(): { getValue(key: symbol): Span | undefined } };
}

const registryKey = Symbol.for("opentelemetry.js.api.1");
const spanKey = Symbol.for("OpenTelemetry Context Key SPAN");

/** Returns the W3C trace headers of the active OpenTelemetry span, if there is one. */
export function activeTrace(): Record<string, string> | undefined {
  const registry = (globalThis as Record<symbol, Registry | undefined>)[registryKey];
  const span = registry?.context?.active().getValue(spanKey)?.spanContext();
  if (!span || /^0*$/.test(span.traceId) || /^0*$/.test(span.spanId)) return undefined;
  const traceparent = `00-${span.traceId}-${span.spanId}-${(span.traceFlags & 0xff).toString(16).padStart(2, "0")}`;
  const tracestate = span.traceState?.serialize();
  return tracestate ? { traceparent, tracestate } : { traceparent };
}
