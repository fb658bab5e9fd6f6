package brokerapi

import "errors"

// Parts selects the parts of a route's destination that vary within a topic.
type Parts int

// The parts, which can be combined.
const (
	TypeParts Parts = 1 << iota // {type}
	KeyParts                    // {key} and {header.NAME}
)

// Wildcard stands in a pattern for the parts that it leaves out.
const Wildcard = "*"

// PatternOf returns the destination of an event of the call, with [Wildcard] in place of some parts.
// Outside a relay, no part varies.
func (c Call) PatternOf(identity, destination string, parts Parts) string {
	if c.Pattern == nil {
		return destination
	}
	return c.Pattern(identity, parts)
}

// UnheardError says that the server works, and that nobody listens at an event's destination.
type UnheardError struct {
	Err error
	// Incomplete says that somebody may listen to the key's later types, which only a probe tries.
	Incomplete bool
}

func (e *UnheardError) Error() string { return e.Err.Error() }
func (e *UnheardError) Unwrap() error { return e.Err }

// IsUnheard reports whether err wraps an [UnheardError].
func IsUnheard(err error) bool {
	_, ok := errors.AsType[*UnheardError](err)
	return ok
}
