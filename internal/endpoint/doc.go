// Package endpoint reads the settings that say how to reach a server: URLs with several
// hosts, files that hold secrets, and TLS files.
//
// Nothing is cached. Callers read the files for each new connection, so a rotated secret
// or certificate works without a restart. No error contains a URL or a file's content.
package endpoint
