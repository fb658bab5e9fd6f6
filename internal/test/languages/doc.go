// Package languages tests that the libraries for Go, Python and TypeScript understand each
// other: each writes events, a relay publishes them to NATS, and each consumes all of them.
package languages
