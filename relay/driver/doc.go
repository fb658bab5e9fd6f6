// Package driver has the interfaces that a broker implements for the relay, and the parts of a relay's
// status that come from its store. The comments of the interfaces are the contract.
//
// A message broker needs a [Broker]. All other interfaces are optional, and the relay uses those that
// an adapter has.
//
// Applications do not need this package. Package relay has aliases for its types, and the functions
// with which an adapter classifies its errors.
package driver
