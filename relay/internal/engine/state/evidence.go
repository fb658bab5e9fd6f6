package state

import (
	"fmt"
	"math"
	"strings"

	"github.com/postrider/postrider/relay/driver"
)

// This file describes rows and errors in the terms of package judge.

// EventRef identifies an event across fetches.
type EventRef struct {
	id         driver.RowID
	event      [16]byte
	generation int
	Key        driver.Key
}

func ShowsFailure(r *driver.Row) bool {
	return r.Attempts > 0 || r.LastError != "" && !HasCrashMarker(r)
}

// These begin the last error of a row whose failures were not counted as attempts. The row thus
// keeps their number across restarts.
const (
	uncountedOnce = "failed once without using an attempt: "
	uncountedText = "failed %d times without using an attempt: "
)

func Uncounted(failures int, err error) error {
	if failures == 1 {
		return fmt.Errorf(uncountedOnce+"%w", err)
	}
	return fmt.Errorf(uncountedText+"%w", failures, err)
}

func UncountedFailures(r *driver.Row) (n int) {
	if strings.HasPrefix(r.LastError, uncountedOnce) {
		return 1
	}
	if r.LastError == "" {
		return 0
	}
	if _, err := fmt.Sscanf(r.LastError, uncountedText, &n); err != nil {
		return 0
	}
	return min(max(n, 0), math.MaxInt32-1)
}
