// Package driver has the interfaces that stores and brokers implement for the relay, and the types that
// they exchange with it. Their comments are the contract.
//
// A database needs a [Store], and a message broker a [Broker]. All other interfaces are optional, and
// the relay uses those that an adapter has.
//
// Applications do not need this package. Package relay has an alias for each of its types, and also
// has the functions with which an adapter classifies its errors and reads its limits.
package driver
