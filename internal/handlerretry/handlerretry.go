// Package handlerretry has the default retries of an application's handler.
//
// A handler fails in the same way for a bad event and for an outage of something that it calls, and
// no list of error names tells the two apart. So the default retries outlast an outage: the waits
// double from a second to [LongestWait], and [MaxAttempts] of them take about a day.
//
// The two values apply only together. A user who sets either the attempts or the waits has chosen
// them to fit the other's ordinary default: [ShortAttempts], or the waits of relay.Retry.
package handlerretry

import "time"

const (
	// MaxAttempts is the route's MaxAttempts if the user has set neither attempts nor waits.
	MaxAttempts = 110
	// LongestWait is the route's Retry.Longest in that case.
	LongestWait = 15 * time.Minute
	// ShortAttempts is the route's MaxAttempts if the user has set only the waits.
	ShortAttempts = 10
)
