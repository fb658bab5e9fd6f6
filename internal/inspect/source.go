package inspect

import (
	"fmt"

	"github.com/postrider/postrider/internal/sourcereport"
)

// atSource returns what the processes of a consumer report of their broker. Each knows the whole
// backlog, and a share of the removed messages.
func (s *Status) atSource() (concerns []Concern) {
	var backlog, removed int64
	for _, r := range s.Relays {
		if !r.expired {
			backlog, removed = max(backlog, r.report.SourceBacklog), removed+r.report.SourceRemoved
		}
	}
	if removed > 0 {
		concerns = append(concerns, Concern{
			Kind: "unknown", Text: fmt.Sprintf("Messages that the broker removed before they were read: up to %d", removed),
			Hint: sourcereport.RemovedHint + " A restart of the consumer clears this report.",
		})
	}
	if backlog > 0 {
		concerns = append(concerns, Concern{
			Kind: "note", Text: fmt.Sprintf("Messages that wait in the broker: %d", backlog),
			Hint: "The consumer reads them while it has fewer than max_backlog undelivered events.",
		})
	}
	return concerns
}
