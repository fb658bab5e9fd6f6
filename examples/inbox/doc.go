// Package inbox shows consumers that have a client, or a framework, of their own and use
// Postrider's inbox alone. Each file is the code of its page in docs/brokers.
package inbox
