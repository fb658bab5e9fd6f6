// Package handlercases runs sdk/vectors/handlers.json against a library, with a real relay on SQLite.
//
// Each library has a small application for this. Its arguments are a URL and the relay's options as
// name=value. It starts a relay, prints "application started" and runs until SIGTERM. Its
// handler posts the event's fields to the URL as JSON, and ends as the answer says: "return",
// "error" (an OrderError), "retry_later", "never_retry", "refused" (a connection) or "slow_query"
// (SQLSTATE 57014). The option types makes a table of handlers: it lists types and patterns with
// commas, and ignores those that begin with "-".
//
// With the option drain, it makes one pass instead, prints "report: DELIVERED DROPPED DEAD" and a
// line "left: DATABASE: WHAT: WHY" for each leftover, and exits. It always prints the relay's log.
package handlercases
