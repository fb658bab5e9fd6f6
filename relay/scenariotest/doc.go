// Package scenariotest tests the engine through the public API of package relay. It is tests only.
//
// Each test plays one scenario in simulated time, with the store and the broker of relay/memory
// and the failures of relay/fault. world_test.go has the fixture that they share. Random
// histories are in relay/modeltest.
package scenariotest
