package reconcile

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/dbapi"
)

// # Restores
//
// A restore, or a failover that loses commits, removes the newest records of a table, whereas
// expiry removes the oldest. So a watch need not read again all that it has proven. It keeps the
// newest records that it has relied on as witnesses, and looks them up in each round. A record
// that was written again has another time, and does not count.

// witness is an inbox entry or a row of a history. Its time is by the clock of its database.
type witness struct {
	identity string
	at       time.Time
}

func rowWitness(e operate.Event) witness { return witness{e.Identity, e.At} }

// mostWitnesses is above 1 because records do not commit in the order of their times.
const mostWitnesses = 64

// witnesses are the newest records of one table.
type witnesses []witness

func (w *witnesses) add(one witness) {
	if *w = append(*w, one); len(*w) >= 4*mostWitnesses {
		*w = w.newest()
	}
}

// newest returns a sorted copy of the newest witnesses.
func (w witnesses) newest() witnesses {
	w = slices.Clone(w)
	slices.SortFunc(w, func(a, b witness) int {
		return cmp.Or(a.at.Compare(b.at), cmp.Compare(a.identity, b.identity))
	})
	w = slices.CompactFunc(w, witness.is)
	return w[max(len(w)-mostWitnesses, 0):]
}

func (w witness) is(other witness) bool { return w.identity == other.identity && w.at.Equal(other.at) }

// with returns the newest witnesses of both sets, and leaves out those that would expire long before the last.
func (w witnesses) with(fresh witnesses) witnesses {
	all := append(w.newest(), fresh.newest()...)
	_, last := all.period()
	return slices.DeleteFunc(all, func(one witness) bool { return one.at.Before(last.Add(-clockMargin)) })
}

func (w witnesses) period() (first, last time.Time) {
	first = operate.Latest
	for _, one := range w {
		first, last = earlier(first, one.at), later(last, one.at)
	}
	return first, last
}

// witnessed is a table in which witnesses are looked up.
type witnessed struct {
	// find visits at least those of the witnesses that the table has.
	find func(context.Context, witnesses, func(witness)) error
	// oldest returns the time of its oldest record.
	oldest func(context.Context) (time.Time, error)
	// expiry is the time before which its records may have expired.
	expiry time.Time
}

// has reports whether each witness is still there, or has expired.
func (t witnessed) has(ctx context.Context, w witnesses) (bool, error) {
	if len(w) == 0 {
		return true, nil
	}
	gone := slices.Clone(w)
	if err := t.find(ctx, w, func(found witness) { gone = slices.DeleteFunc(gone, found.is) }); err != nil || len(gone) == 0 {
		return err == nil, err
	}
	_, last := gone.period()
	if last.After(t.expiry.Add(startupSlack)) {
		return false, nil
	}
	oldest, err := t.oldest(ctx)
	return !oldest.Before(last), err
}

func inboxOf(e entries, retention time.Duration) witnessed {
	find := func(ctx context.Context, w witnesses, visit func(witness)) error {
		identities := make([]string, len(w))
		for i, one := range w {
			identities[i] = one.identity
		}
		page, err := e.page(ctx, dbapi.InboxPage{Among: identities, Limit: len(w)})
		for _, entry := range page {
			visit(witness{entry.Identity, entry.At})
		}
		return err
	}
	return witnessed{find, e.oldest, e.began.Add(-retention)}
}

// historyOf reads the short period in which the witnesses were delivered.
func historyOf(o operate.Outbox, now time.Time, retention time.Duration) witnessed {
	find := func(ctx context.Context, w witnesses, visit func(witness)) error {
		first, last := w.period()
		return o.Walk(ctx, operate.Delivered, operate.Filter{Since: first, Until: last.Add(time.Millisecond)}, func(e operate.Event) bool {
			visit(rowWitness(e))
			return true
		})
	}
	oldest := func(ctx context.Context) (time.Time, error) { return oldestRow(ctx, o) }
	return witnessed{find, oldest, now.Add(-retention)}
}

// receipts are the witnesses among a consumer's claims and in the history of its queue.
type receipts struct{ entries, rows witnesses }

func (r receipts) with(fresh receipts) receipts {
	return receipts{r.entries.with(fresh.entries), r.rows.with(fresh.rows)}
}

// stillHas reports whether the consumer has lost none of the receipts. It must keep its records
// for at least the producer's retention.
func (r *records) stillHas(ctx context.Context, some receipts) (bool, error) {
	retention := cmp.Or(r.check.producer.Retention, defaultReplay)
	ok, err := inboxOf(r.claims, retention).has(ctx, some.entries)
	if !ok || len(some.rows) == 0 {
		return ok, err
	}
	if !r.hasQueue {
		return false, nil
	}
	return historyOf(r.Queue, r.arrivals.began, retention).has(ctx, some.rows)
}
