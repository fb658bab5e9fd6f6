// Package errclass names the class of a publish error, for the tables of error codes
// in the brokers' tests.
package errclass
