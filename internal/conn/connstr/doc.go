// Package connstr rewrites the connection strings of other clients as the URLs that
// Postrider's stores and brokers take. docs/reference/input.md lists the accepted forms.
//
// Three rules hold for every form:
//
//   - A URL that the drivers accept keeps its meaning.
//   - A parameter that affects TLS is translated, refused, or named in a note.
//   - No error and no note repeats a value, because a malformed string can have a part of
//     its password anywhere.
package connstr

// Parsed is a connection string in Postrider's own form.
type Parsed struct {
	// URL has the same meaning as the original. Parsing it again returns the same URL.
	URL string
	// Redacted is the URL of a database without its secrets. It is empty for other brokers
	// than the SQL inbox.
	Redacted string
	// Schema is the PostgreSQL schema that a parameter names.
	Schema string
	// Notes tell the user what was ignored or assumed.
	Notes []string
	// Fragments are words that were read as a host, a database or a parameter, but may be
	// pieces of a password that is not percent-encoded. They must not be printed.
	Fragments []string
}
