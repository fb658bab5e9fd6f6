package cli

import (
	"context"
	"strconv"
	"strings"
	"time"
)

// A rebuild leaves times for later runs in the audit log. Each note is a text and a time.

const (
	// notedPeriod begins the note of a run, whose time is what its --since has meant.
	notedPeriod = "started with --since "
	// notedWhole says that every event of the consumer is delivered at the note's time or later.
	notedWhole = "the history begins"
)

func (r *rebuild) note(ctx context.Context, text string, t time.Time) error {
	return r.outbox.Note(ctx, r.actor, "rebuild", text+": "+t.UTC().Format(time.RFC3339Nano))
}

// lastNote returns the newest note whose text and reason have the prefixes, or zeros.
func (r *rebuild) lastNote(ctx context.Context, prefix, reason string) (text string, _ time.Time, _ error) {
	for before := int64(0); ; {
		entries, err := r.outbox.Audit(ctx, before, 1000)
		if err != nil || len(entries) == 0 {
			return "", time.Time{}, err
		}
		for _, e := range entries {
			at := strings.LastIndex(e.Detail, ": ")
			if before = e.ID; e.Action == "rebuild" && at >= 0 && strings.HasPrefix(e.Detail, prefix) && strings.HasPrefix(e.Reason, reason) {
				t, err := time.Parse(time.RFC3339Nano, e.Detail[at+2:])
				return e.Detail[:at], t, err
			}
		}
	}
}

// keepPeriod gives a repeated command the period of the interrupted one, because --since 2h moves with the clock.
func (r *rebuild) keepPeriod(ctx context.Context, interrupted bool) error {
	if !interrupted || r.from.IsZero() {
		return nil
	}
	text, from, err := r.lastNote(ctx, notedPeriod, r.reasonPrefix())
	if text == notedPeriod+strconv.Quote(r.since) {
		r.from = from
	}
	return err
}
