package operate

import (
	"context"
	"strings"
)

// OrderBy returns the ORDER BY clause for the columns in the direction of the search.
func (s Search) OrderBy(columns ...string) string {
	if s.Newest {
		return " ORDER BY " + strings.Join(columns, " DESC, ") + " DESC"
	}
	return " ORDER BY " + strings.Join(columns, ", ")
}

// Beyond returns the comparison operator that selects the rows after [Search.After].
func (s Search) Beyond() string {
	if s.Newest {
		return "<"
	}
	return ">"
}

// Listing is one page of [Outbox.NewestEvents].
type Listing struct {
	Events []Event
	// Next is the cursor of the next page, or "" at the end.
	Next string
	// StoppedAfter is the number of events that were examined if the search stopped at its
	// bound before the page was full. Otherwise it is 0.
	StoppedAfter int
}

// examinedRows bounds the delivered events that one call of [Outbox.NewestEvents] examines.
const examinedRows = 10_000

// NewestEvents is [Outbox.Events] in the reverse order. A search of delivered events is
// bounded, so that a live view can repeat it: its page may be short, or empty, and still
// have a cursor.
func (o Outbox) NewestEvents(ctx context.Context, state State, f Filter, cursor string, limit int) (Listing, error) {
	s, err := listSearch(state, f, cursor, limit)
	if err != nil {
		return Listing{}, err
	}
	s.Newest = true
	bounded := state == Delivered && !f.Named()
	if bounded {
		// The database gets only the conditions that an index serves. With any other it
		// would read the whole history when few events match.
		if s.Filter = (Filter{}); o.HasHistoryTable() {
			s.Since, s.Until = f.Since, f.Until
		}
	}
	var page Listing
	examined := 0
	err = o.walk(ctx, s, func(e Event) bool {
		if f.selects(e) {
			if len(page.Events) == limit {
				page.Next = page.Events[limit-1].Ref.cursor()
				return false
			}
			page.Events = append(page.Events, e)
		}
		if examined++; bounded && examined == examinedRows {
			page.Next, page.StoppedAfter = e.Ref.cursor(), examined
		}
		return page.Next == ""
	})
	return page, err
}
