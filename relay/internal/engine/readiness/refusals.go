package readiness

import "time"

// refusals remembers refused events until a relay on trial has had time to ask about them. Their
// age bounds it and not their number, because a burst of any size can fall between two renewals.
type refusals struct {
	newer, older map[string]bool
	began        time.Time // of newer
}

// add remembers an event for at least keep.
func (r *refusals) add(event string, now time.Time, keep time.Duration) {
	if now.Sub(r.began) > keep {
		r.newer, r.older, r.began = map[string]bool{}, r.newer, now
	}
	r.newer[event] = true
}

// among returns those of some events that are remembered.
func (r *refusals) among(events []string) (found []string) {
	for _, event := range events {
		if r.newer[event] || r.older[event] {
			found = append(found, event)
		}
	}
	return found
}
