// Package sdkgo tests Go's local handlers in processes that can be killed: with the cases that all
// libraries share, and with two instances of one service. The test program is also the application.
package sdkgo
