// Package relaytest tests "postrider relay" through its command line: logins, reloads, adopted
// tables, the guides and the files for deployment.
package relaytest
