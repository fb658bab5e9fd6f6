// Package handlerstream calls the handler of an application that runs the relay as its child.
//
// The relay writes events to its standard output, and reads their outcomes from its standard input.
// docs/internals/handler-stream.md describes the frames.
//
// The libraries only call the handler and say how each call has ended. The concurrency, the timeouts
// and the outcomes that come late are left to package calls, once for all languages, and by one clock.
package handlerstream
