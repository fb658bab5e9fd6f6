package selfreport

import (
	"cmp"

	"github.com/postrider/postrider/internal/contract/sqlcode"
)

// Lock counts the keys of a stored topic that wait because one session has locked their rows.
// One without a topic is about scheduled rows, and has no count.
type Lock struct {
	Topic string `json:"topic"`
	Keys  int    `json:"keys"`
	// Holder names the session, or is empty if the database does not tell the relay.
	Holder string `json:"holder,omitempty"`
}

// FullDisk is the holder of the keys whose failure the database has no space to record.
const FullDisk = "a full disk"

// ExplainLock returns the cause and the next step for a [Lock] with that holder.
func ExplainLock(holder string) (cause, hint string) {
	if holder == FullDisk {
		return "the database has no space left to record a failed event", sqlcode.NoSpaceHint
	}
	hint = "commit or roll back that transaction, or end its session"
	if holder == "" {
		hint += `; to find it, run "postrider doctor --max-age 1s" as a user who may see other sessions, or db.currentOp() on MongoDB`
	}
	return "a row is locked by " + cmp.Or(holder, "another session"), hint
}

// Holdup says for how long events of a stored topic for customers have waited for something on the
// relay's side, such as a lock or the copies of a former branch.
type Holdup struct {
	Topic   string `json:"topic"`
	Seconds int64  `json:"seconds"`
}

// HeldUpFor returns the longest holdup of a stored topic in seconds, or 0.
func HeldUpFor(all []Holdup, topic string) (seconds float64) {
	for _, h := range all {
		if h.Topic == topic {
			seconds = max(seconds, float64(h.Seconds))
		}
	}
	return seconds
}
