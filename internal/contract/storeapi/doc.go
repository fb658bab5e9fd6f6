// Package storeapi has the interfaces that stores implement for the relay, the types that they exchange
// with it, and the context values that carry its limits. Their comments are the contract.
//
// A database needs a [Store]. The other interfaces are optional, and the relay uses those that a store has.
package storeapi
