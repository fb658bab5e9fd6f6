package sqlinbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/sql/reconnect"
	"github.com/postrider/postrider/internal/switchover"
	"github.com/postrider/postrider/relay"
)

var _ relay.Follower = (*Broker)(nil)

// maxDetours is how often the server may change during one delivery.
const maxDetours = 8

var (
	errUnsteady    = errors.New("the transactions of one connection reach changing servers")
	errUnconfirmed = errors.New("the URL leads to no writable server that has the last accepted events")
)

// deliver applies the kept events of a key that the connection's server lacks, and then m, unless
// that is nil. server is a guess, which each transaction checks before it changes anything.
func (b *Broker) deliver(ctx context.Context, key chainKey, server string, m *message) error {
	conn, err := b.dialect.connect(ctx, b.db)
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // back to the pool
	for detours := 0; detours <= maxDetours; {
		earlier, again := b.journal.missing(key, server)
		next := cmp.Or(earlier.message, m)
		if next == nil {
			return nil
		}
		reached, err := b.dialect.apply(ctx, b.db, conn, next, server)
		switch {
		case err != nil && again:
			return &notResent{next.identity, err}
		case err != nil:
			return err
		case server != "" && reached != server:
			server, detours = reached, detours+1
		case again:
			b.journal.resent(earlier, server)
		default:
			if b.tracker != nil {
				b.journal.add(*m, reached)
			}
			return nil
		}
	}
	return errUnsteady
}

// withoutID rewrites a query for a server that refuses the expression id.
func withoutID(query, id string) string {
	return strings.ReplaceAll(query, id, "'"+switchover.Unidentified+"'")
}

// notResent is the failure of an event that another server has accepted.
type notResent struct {
	identity string
	cause    error
}

func (e *notResent) Error() string { return "send event " + e.identity + " again after a switchover" }

// explain leaves out the marks of the cause, which would count against a later event of the key.
func (e *notResent) explain(d dialect) error {
	cause := d.classify(e.cause)
	return relay.Hint(errors.New(e.Error()+": "+cause.Error()), relay.HintOf(cause))
}

// Follow implements [relay.Follower]. It sends the kept events to a new server. It returns an error
// only while an accepted event is not known to be where the URL leads, or if that cannot be known.
func (b *Broker) Follow(ctx context.Context) (news relay.Switchover, err error) {
	if b.tracker == nil {
		return news, nil
	}
	ctx, cancel := b.closed.Bind(ctx, nil)
	defer cancel()
	if err = b.follow(ctx); b.journal.confirmed() && !errors.Is(err, switchover.ErrUnidentified) {
		err = nil
	}
	if moved := b.moved.Swap(nil); moved != nil {
		news = *moved
	}
	return news, err
}

func (b *Broker) follow(ctx context.Context) error {
	position := b.journal.position()
	r, err := b.tracker.Check(ctx, "")
	if err != nil && !errors.Is(err, switchover.ErrUnidentified) {
		return b.explain(ctx, "check for a switchover", &notConnected{err})
	}
	if !r.Reached.Writable {
		b.journal.confirm(r.Reached.ID, position) // MySQL lets privileged users write there
		return errUnconfirmed
	}
	if r.Moved {
		b.moved.Store(&r.Switchover)
		reconnect.CloseIdle(b.db)
	}
	before := time.Now()
	if !r.Sole { // a later check may reach the server that has the events
		before = before.Add(-2 * keepFor)
	}
	err = cmp.Or(b.resend(ctx, b.journal.behind(r.Reached.ID, before), r.Reached.ID), err)
	b.journal.confirm(r.Reached.ID, position)
	return err
}

// resend leaves half of the connections to new events.
func (b *Broker) resend(ctx context.Context, keys []chainKey, server string) error {
	errs := make([]error, max(b.Concurrency()/2, 1))
	var workers sync.WaitGroup
	for w := range errs {
		workers.Go(func() {
			for i := w; i < len(keys); i += len(errs) {
				errs[w] = cmp.Or(errs[w], b.deliver(ctx, keys[i], server, nil))
			}
		})
	}
	workers.Wait()
	if err := cmp.Or(errs...); err != nil {
		return b.explain(ctx, "follow a switchover", err)
	}
	return nil
}

// makeRoom checks early if the journal is full. Delivery waits rather than forget an event.
func (b *Broker) makeRoom(ctx context.Context) error {
	if !b.journal.full() {
		return nil
	}
	select {
	case b.makingRoom <- struct{}{}:
		defer func() { <-b.makingRoom }()
	case <-ctx.Done():
		return b.explain(ctx, "check for a switchover", ctx.Err())
	}
	var err error
	if b.journal.full() {
		err = b.follow(ctx)
	}
	if !b.journal.full() {
		return nil
	}
	reconnect.CloseIdle(b.db) // the server may have had no connection left for the check
	return relay.Unavailable(fmt.Errorf("sql inbox: %w", cmp.Or(err, errUnconfirmed)))
}
