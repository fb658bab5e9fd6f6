// Package tail follows the deliveries of an outbox by polling its history.
//
// A relay stamps a delivery with the database's clock and commits afterwards, so rows become
// visible out of order. A cursor on the stamp would skip a row whose commit was slow. The
// follower instead watches a window of recent time and remembers which rows it has shown.
//
// To keep that cheap, the database tallies the window by second, from the primary key
// alone. The follower reads rows only for the seconds whose tally has changed. Most polls
// cover only the last few seconds, and an occasional full poll covers the whole window.
package tail

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/text/instant"
)

const (
	// Window is the longest time between a delivery's stamp and its commit for which the
	// delivery is still shown. A relay gives up on such a transaction after 30 seconds.
	Window = 2 * time.Minute
	// shortWindow is the same limit for the polls between two full polls.
	shortWindow = 2 * time.Second
	// pollEvery and fullPollEvery are the shortest pauses between polls of each kind.
	pollEvery     = 250 * time.Millisecond
	fullPollEvery = 3 * time.Second
	// restFactor stretches a pause to this multiple of the time that the search for changes
	// took, up to longestRest. It limits the load on a large or busy database.
	restFactor  = 20
	longestRest = 30 * time.Second
	// retryAfter is the pause after a failed poll.
	retryAfter = time.Second
	// spanRows is the number of rows after which a new span begins.
	spanRows = 5000
)

// Tally summarizes the history rows that are stamped with one second.
type Tally = operate.Tally

// History is the record of deliveries.
type History interface {
	// Now returns the time of the database's clock.
	Now(ctx context.Context) (time.Time, error)
	// Read returns a page of the deliveries from since to just before until, and the cursor
	// of the next page or "". A zero until sets no bound.
	Read(ctx context.Context, since, until time.Time, cursor string) (events []operate.Event, next string, err error)
}

// Tallier is a [History] that can be tallied cheaply. Any other history is read again by
// each poll.
type Tallier interface {
	// Tallies returns the tallies from since on, the oldest first.
	Tallies(ctx context.Context, since time.Time) ([]Tally, error)
}

// Follower shows each delivery of a history once.
type Follower struct {
	history History
	show    func(context.Context, operate.Event) error

	from     time.Time // every earlier delivery has been shown
	lastPoll time.Time // when the last successful poll began, by the database's clock
	nextFull time.Time // when the next full poll is due, by the database's clock
	tallies  map[int64]Tally
	shown    map[int64]map[delivery]struct{} // by second
}

// delivery identifies a row of the history. A replayed event is another delivery.
type delivery struct {
	row, identity string
	generation    int
	at            int64
}

// New returns a follower of the deliveries that are stamped at or after since. If show
// fails, the next poll offers it the same delivery again.
func New(history History, since time.Time, show func(context.Context, operate.Event) error) *Follower {
	return &Follower{history: history, show: show, from: since, tallies: map[int64]Tally{}, shown: map[int64]map[delivery]struct{}{}}
}

// Run polls until ctx ends, and then returns nil. It returns an error of the first poll,
// and any [operate.Refusal]. After other errors it retries: outage is called with the first
// error of an outage, and with nil when the outage has ended.
func (f *Follower) Run(ctx context.Context, outage func(error)) error {
	for first, failing := true, false; ; first = false {
		rest, err := f.Poll(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && first, errors.As(err, new(operate.Refusal)):
			return err
		case failing != (err != nil):
			failing = !failing
			outage(err)
		}
		if failing {
			rest = retryAfter
		}
		if !xtime.Sleep(ctx, rest) {
			return nil
		}
	}
}

// Poll shows the deliveries that have become visible, and returns how long to wait before
// the next poll.
func (f *Follower) Poll(ctx context.Context) (rest time.Duration, err error) {
	now, err := f.history.Now(ctx)
	if err != nil {
		return 0, err
	}
	// settled is the time before which this poll sees every delivery that there will be.
	since, settled := f.from, now.Add(-Window).Truncate(time.Second)
	full := !now.Before(f.nextFull) || now.Before(f.lastPoll) // or the clock was set back
	if !full {
		since, settled = instant.Later(since, f.lastPoll.Add(-shortWindow).Truncate(time.Second)), time.Time{}
	}
	var cost time.Duration
	if tallier, ok := f.history.(Tallier); ok {
		cost, err = f.readChanged(ctx, tallier, since, settled)
	} else {
		cost, err = f.read(ctx, since, time.Time{})
	}
	if err != nil {
		return 0, err
	}
	f.lastPoll, rest = now, min(restFactor*cost, longestRest)
	if full {
		f.forgetBefore(settled)
		f.nextFull = now.Add(max(fullPollEvery, rest))
		if _, cheap := f.history.(Tallier); cheap {
			rest = 0 // the next poll covers far fewer rows
		}
	}
	return max(pollEvery, rest), nil
}

// readChanged reads the seconds whose tally has changed, and returns how long the tallies took.
func (f *Follower) readChanged(ctx context.Context, tallier Tallier, since, settled time.Time) (time.Duration, error) {
	began := time.Now()
	tallies, err := tallier.Tallies(ctx, since)
	cost := time.Since(began)
	if err != nil {
		return 0, err
	}
	for len(tallies) > 0 {
		// A span is a run of changed seconds that is read together.
		n, rows := 0, int64(0)
		for ; n < len(tallies) && rows < spanRows && f.tallies[tallies[n].Second] != tallies[n]; n++ {
			rows += tallies[n].Rows
		}
		if n == 0 {
			tallies = tallies[1:]
			continue
		}
		until := time.Unix(tallies[n-1].Second+1, 0)
		if _, err := f.read(ctx, instant.Later(since, time.Unix(tallies[0].Second, 0)), until); err != nil {
			return 0, err
		}
		// A row that committed after the tally changes the next tally, so it is not lost.
		for _, t := range tallies[:n] {
			f.tallies[t.Second] = t
		}
		if tallies = tallies[n:]; !until.After(settled) {
			f.forgetBefore(until) // a long history is followed in bounded memory
		}
	}
	return cost, nil
}

// read shows the new deliveries of a range, and returns how long the queries took.
func (f *Follower) read(ctx context.Context, since, until time.Time) (cost time.Duration, err error) {
	for cursor := ""; ; {
		began := time.Now()
		events, next, err := f.history.Read(ctx, since, until, cursor)
		if cost += time.Since(began); err != nil {
			return 0, err
		}
		for _, e := range events {
			if err := f.showOnce(ctx, e); err != nil {
				return 0, err
			}
		}
		if cursor = next; cursor == "" {
			return cost, nil
		}
	}
}

func (f *Follower) showOnce(ctx context.Context, e operate.Event) error {
	second, d := e.At.Unix(), delivery{e.Row, e.Identity, e.Generation, e.At.UnixMicro()}
	if _, shown := f.shown[second][d]; shown {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := f.show(ctx, e); err != nil {
		return err
	}
	if f.shown[second] == nil {
		f.shown[second] = map[delivery]struct{}{}
	}
	f.shown[second][d] = struct{}{}
	return nil
}

// forgetBefore stops watching the time before a whole second.
func (f *Follower) forgetBefore(t time.Time) {
	f.from = instant.Later(f.from, t)
	maps.DeleteFunc(f.tallies, func(second int64, _ Tally) bool { return second < t.Unix() })
	maps.DeleteFunc(f.shown, func(second int64, _ map[delivery]struct{}) bool { return second < t.Unix() })
}
