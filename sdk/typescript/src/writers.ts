// The PostgreSQL schemas to which this process writes. A relay compares them with its own, which it
// may have from a URL such as Prisma's. The cases are in sdk/vectors/schemas.json.

const maxWriters = 100; // Each is an argument of the relay, and every tenant may have one.

// A bundler can give the writer and the relay separate instances of this module.
const key = Symbol.for("postrider.writers");
const schemas = () => ((globalThis as { [key]?: Set<string> })[key] ??= new Set());

export function noteWriter(schema: string | undefined): void {
  if (schemas().size <= maxWriters) schemas().add(schema || "public");
}

/** Tells a relay where this process writes. An incomplete list would mislead it. */
export function writerArguments(): string[] {
  return schemas().size > maxWriters ? [] : Array.from(schemas(), (schema) => `--writer-schema=${schema}`);
}
