// Package tier says in which runs a test takes part.
//
//	make test       tests that call nothing in this package (go test -short)
//	.ci/run         also those that call [CI], as every test with a server does
//	make test-all   also those that call [Full]; so do an area's run and a plain go test
//	make soak       also those that call [Soak], and the long forms of [Soaking] and [Scale]
//
// "make test" builds few of the packages whose tests import testenv: see scripts/packages.sh. CI runs
// all that it leaves out.
//
// Put a test in the cheapest tier that can catch its fault.
package tier

import (
	"hash/crc32"
	"os"
	"strconv"
	"testing"
)

// CI keeps t out of "make test", because it needs more than Go or waits for many seconds.
func CI(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("left to the tier ci: not with -short")
	}
}

// Full keeps t out of "make test" and CI, because it is slow or varies a test that CI runs.
func Full(t testing.TB) {
	t.Helper()
	if !InFull() {
		t.Skip(`left to the tier full: only in its area and in "make test-all"`)
	}
}

// InFull reports whether the tests that call [Full] run. A test that starts another language's suite
// then adds the variations, which is cheaper than a second test that repeats the usual cases.
func InFull() bool { return !testing.Short() && os.Getenv("POSTRIDER_TEST_TIER") != "ci" }

// turns is the number of groups into which [Variation] divides its tests.
const turns = 3

// Variation is [Full] for a test that repeats a whole suite under other settings. "make test-all"
// runs a third of them, chosen by the number in POSTRIDER_TEST_TURN. Without a number, all run.
func Variation(t testing.TB) {
	t.Helper()
	Full(t)
	turn, err := strconv.Atoi(os.Getenv("POSTRIDER_TEST_TURN"))
	if err == nil && int(crc32.ChecksumIEEE([]byte(t.Name()))%turns) != turn%turns {
		t.Skip(`left to the tier turns: in its area, on another day, or with POSTRIDER_TEST_TURN=all`)
	}
}

// Soak skips t outside the soak.
func Soak(t testing.TB) {
	t.Helper()
	if !Soaking() {
		t.Skip(`left to the tier soak: only in "make soak", or with POSTRIDER_SOAK=1`)
	}
}

// Soaking reports whether a test should run its long form.
func Soaking() bool { return os.Getenv("POSTRIDER_SOAK") != "" }

// Scale chooses a number of rounds or rows. It is short outside the soak. In the soak it is a
// tenth of the way to long, or the percentage that POSTRIDER_SOAK_SIZE gives.
func Scale(short, long int) int {
	if !Soaking() {
		return short
	}
	percent, err := strconv.Atoi(os.Getenv("POSTRIDER_SOAK_SIZE"))
	if err != nil {
		percent = 10
	}
	return short + (long-short)*max(percent, 0)/100
}

// FullSize reports whether the soak runs at its full size.
func FullSize() bool { return Scale(0, 1) > 0 }

// Missing skips t because the machine lacks something, and names the remedy. With
// POSTRIDER_TEST_REQUIRE=all it fails t, so that a run cannot pass by testing nothing.
func Missing(t testing.TB, what, remedy string) {
	t.Helper()
	if os.Getenv("POSTRIDER_TEST_REQUIRE") == "all" {
		t.Fatalf("MISSING %s, and POSTRIDER_TEST_REQUIRE=all: %s", what, remedy)
	}
	t.Skipf("MISSING %s: %s", what, remedy)
}
