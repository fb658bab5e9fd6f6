// Package brokerapi has the optional interfaces, error marks and context values of brokers that are no
// part of the public API.
package brokerapi
