// Package vectors runs the SQS messages of the shared test vectors in sdk/vectors through
// the SQS consumer. It has no code of its own.
package vectors
