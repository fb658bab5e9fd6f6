// Package e2e runs the whole path once for each broker: writers with rollbacks →
// PostgreSQL → relay → broker → a consumer written with the broker's own client.
// The broker's server is restarted on the way. Every committed event arrives, no
// other does, and first deliveries of a key are in order.
//
// To add a broker, add <broker>_test.go with a test that starts a private server,
// fills a far and calls its run.
package e2e
