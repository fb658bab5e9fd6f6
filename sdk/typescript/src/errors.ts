/**
 * Thrown when something other than an open transaction is passed. An event that is not
 * written in the transaction of its change is the dual write that an outbox prevents.
 */
export class NoTransactionError extends Error {
  override readonly name: "NoTransactionError" | "UnsupportedClientError" = "NoTransactionError";
  constructor(hint: string, options?: ErrorOptions) {
    super(`no transaction (hint: ${hint})`, options);
  }
}

/**
 * Thrown for a client that the entry point does not recognize, whether or not it is in a transaction.
 * The client may belong to another library, or to a newer major version.
 */
export class UnsupportedClientError extends NoTransactionError {
  override readonly name = "UnsupportedClientError";
  constructor(hint: string) {
    super(hint);
    this.message = `unsupported client (hint: ${hint})`;
    Error.captureStackTrace(this, UnsupportedClientError); // The stack begins with the message.
  }
}

/**
 * Thrown when a transaction ended or failed while Postrider relied on it. Its COMMIT might
 * report success all the same. Roll back, and do not acknowledge the message.
 */
export class TransactionEndedError extends Error {
  override readonly name = "TransactionEndedError";
  constructor(when: string, options?: ErrorOptions) {
    super(`the transaction ended or failed ${when} (hint: await every call, and rethrow database errors)`, options);
  }
}

/** A broken rule: a stable code, and a reason for people. */
export type Problem = readonly [code: Code, reason: string];

/** The rules of events, table names and inbox entries. */
export type Code =
  | "empty" | "too_long" | "not_utf8" | "nul" | "control_character" | "out_of_range" | "malformed"
  | "name_empty" | "name_not_token" | "name_reserved" | "prefix_reserved" | "name_duplicate"
  | "value_not_utf8" | "value_nul_cr_lf" | "migration_syntax" | "trailing_space" | "taken";

/**
 * Thrown before any SQL runs when an event breaks a rule. The transaction is still usable.
 * The error never holds a payload, a key or a header's value.
 */
export class ValidationError extends Error {
  override readonly name = "ValidationError";
  readonly code: Code;
  constructor(
    /** The event's position in the call. */
    readonly index: number,
    /** The column's name, such as `content_type`. */
    readonly field: string,
    [code, reason]: Problem,
    /** The header's name, if one header is at fault. */
    readonly header?: string,
  ) {
    super(`event ${index}: ${field}${header === undefined ? "" : `[${JSON.stringify(header)}]`}: ${reason}`);
    this.code = code;
  }
}

/** Thrown for a table name, a consumer name or a message id that cannot be used. */
export class FieldError extends Error {
  override readonly name = "FieldError";
  readonly code: Code;
  constructor(readonly field: string, [code, reason]: Problem) {
    super(`${field}: ${reason}`);
    this.code = code;
  }
}

/** Thrown when fewer rows were inserted than sent, for example because of a trigger. Roll back. */
export class RowsError extends Error {
  override readonly name = "RowsError";
  constructor(readonly table: string, readonly events: number, readonly rows: number) {
    super(`insert into ${table}: ${rows} rows for ${events} events`);
  }
}

/** Thrown by an `in_sequence` inbox for a version that came early. Roll back, and retry later. */
export class GapError extends Error {
  override readonly name = "GapError";
  constructor(readonly id: string, readonly version: bigint) {
    super(`event ${JSON.stringify(id)}: version ${version} of its subject came before version ${version - 1n}`);
  }
}

/** Thrown for a message that is not a CloudEvent of version 1.0 with an id. A retry cannot help. */
export class ForeignMessageError extends Error {
  override readonly name = "ForeignMessageError";
  constructor(reason: string) {
    super(`not a CloudEvent of version 1.0 with an id: ${reason}`);
  }
}

/** Thrown for a webhook request that cannot be trusted. Answer with status 401. */
export class SignatureError extends Error {
  override readonly name = "SignatureError";
  constructor(readonly code: "signature" | "timestamp" | "id_mismatch", reason: string, options?: ErrorOptions) {
    super(`webhook: ${reason}`, options);
  }
}

/** A handler throws this while something that it needs is down. The answer is 503, and the event uses no attempt. */
export class RetryLaterError extends Error {
  override readonly name = "RetryLaterError";
  /** How many milliseconds the event waits. By default, the sender backs off. */
  readonly delay: number | undefined;
  constructor(message?: string, options?: ErrorOptions & { delay?: number }) {
    super(message, options);
    this.delay = options?.delay;
  }
}

/** A handler throws this for an event that can never be applied. A relay and `consume` make it a dead letter, unless `on_failure` is set to `block`. */
export class NeverRetryError extends Error {
  override readonly name = "NeverRetryError";
}

/** Thrown by `startRelay` if the relay cannot start. The message has the relay's own error and hint. */
export class RelayError extends Error {
  override readonly name = "RelayError";
  constructor(reason: string) {
    super(`start the relay: ${reason}`);
  }
}
