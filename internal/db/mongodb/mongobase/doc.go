// Package mongobase holds what the MongoDB store, the operators' backend and the commands share:
// URLs and connections, the collections with their validators and indexes, their migration, the
// format of an event, and the meaning of the server's errors.
//
// It reads and settles no events. Package store/mongodb does that.
package mongobase
