// Package costtest is the part of the stores' conformance suite that counts what calls cost. It is
// apart from storetest because it needs the operators' internal packages and the test servers.
//
// A [Meter] counts round trips, examined rows, pages and bytes, and never time. [Run] plays each call of a
// store and each operator's command at one size and at ten times that size. A count that grows
// fails the test, unless an [Exception] says why it must. "go test -v" prints all counts.
package costtest
