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
	// notedFirst keeps the time of the handler's oldest entry before its first rebuild.
	notedFirst = "first event applied"
	// notedWhole says that every event of the consumer is delivered at the note's time or later.
	notedWhole = "the history begins"
	// These enclose a replay.
	notedReplaying, notedReplayed = "replay started", "replay finished"
)

func (r *rebuild) note(ctx context.Context, text string, t time.Time) error {
	return r.outbox.Note(ctx, r.actor, "rebuild", text+": "+t.UTC().Format(time.RFC3339Nano))
}

// eachNote visits the notes, the newest first, until visit returns false.
func (r *rebuild) eachNote(ctx context.Context, visit func(text, reason string, t time.Time) bool) error {
	for before := int64(0); ; {
		entries, err := r.outbox.Audit(ctx, before, 1000)
		if err != nil || len(entries) == 0 {
			return err
		}
		for _, e := range entries {
			at := strings.LastIndex(e.Detail, ": ")
			if before = e.ID; e.Action != "rebuild" || at < 0 {
				continue
			}
			if t, err := time.Parse(time.RFC3339Nano, e.Detail[at+2:]); err != nil || !visit(e.Detail[:at], e.Reason, t) {
				return err
			}
		}
	}
}

// lastNote returns the newest note whose text and reason have the prefixes, or zeros.
func (r *rebuild) lastNote(ctx context.Context, textPrefix, reasonPrefix string) (last string, at time.Time, err error) {
	err = r.eachNote(ctx, func(text, reason string, t time.Time) bool {
		if strings.HasPrefix(text, textPrefix) && strings.HasPrefix(reason, reasonPrefix) {
			last, at = text, t
		}
		return last == ""
	})
	return last, at, err
}

// noteNow is note with the database's time.
func (r *rebuild) noteNow(ctx context.Context, text string) error {
	now, err := r.outbox.Now(ctx)
	if err != nil {
		return err
	}
	return r.note(ctx, text, now)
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
