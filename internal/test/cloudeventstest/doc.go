// Package cloudeventstest checks that the official CloudEvents SDK for Python reads what a
// broker publishes. "make deps" installs the SDK.
package cloudeventstest
