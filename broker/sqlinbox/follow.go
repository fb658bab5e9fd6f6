package sqlinbox

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/db/sql/reconnect"
	"github.com/postrider/postrider/internal/db/switchover"
	"github.com/postrider/postrider/relay"
)

var (
	_ relay.Follower = (*Broker)(nil)
	_ relay.Locator  = (*Broker)(nil)
)

// whereabouts is what the checks have found out about the URL.
type whereabouts struct {
	// The holder of turn owns site and checked.
	turn    chan struct{}
	site    relay.Site
	checked time.Time // when a check began that reached site

	lost      atomic.Bool                      // the connections no longer reach the server that events are meant for
	unchecked atomic.Bool                      // a caller has left the server open, so only Follow checks it
	unnamed   atomic.Bool                      // the server refuses to tell its ID
	moved     atomic.Pointer[relay.Switchover] // until Follow returns it
}

const (
	// maxDetours is how many new connections may reach other servers during one delivery.
	maxDetours = 8
	// shareCheck is how long the outboxes of a relay share the result of one check.
	shareCheck = time.Second
)

var errUnsteady = errors.New("new connections reach changing servers, or a read-only one")

// deliver applies m on the server that ctx names. A transaction changes nothing on any other.
func (b *Broker) deliver(ctx context.Context, m *message) error {
	want := relay.SiteOf(ctx)
	for range b.Concurrency() + maxDetours {
		conn, err := b.dialect.connect(ctx, b.db)
		if err != nil {
			return err
		}
		reached, err := b.dialect.apply(ctx, b.db, conn, m, want)
		astray := b.isAstray(want, reached)
		if astray {
			discard(conn)
		}
		if _ = conn.Close(); !astray {
			if want == "" {
				b.unchecked.Store(true)
			}
			return err
		}
	}
	b.lost.Store(true)
	return relay.ErrOtherSite
}

// isAstray reports whether a transaction has changed nothing, because it reached another server.
func (b *Broker) isAstray(want, reached string) bool {
	return b.Moves() && want != "" && reached != "" && reached != want
}

// withoutID rewrites a query for a server that refuses the expression id.
func withoutID(query, id string) string {
	return strings.ReplaceAll(query, id, "'"+switchover.Unidentified+"'")
}

// Moves implements [relay.Locator]. It is false for SQLite.
func (b *Broker) Moves() bool { return b.tracker != nil }

// Locate implements [relay.Locator]. If the URL leads to several servers, the broker stays with
// one for as long as its connections reach it.
func (b *Broker) Locate(ctx context.Context) (relay.Site, error) {
	if !b.Moves() {
		return relay.Site{}, errors.ErrUnsupported
	}
	ctx, cancel := b.closed.Bind(ctx, nil)
	defer cancel()
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return relay.Site{}, b.explain(ctx, "check for a switchover", ctx.Err())
	}
	if time.Since(b.checked) >= shareCheck || b.lost.Load() || b.unchecked.Load() {
		if err := b.locate(ctx); err != nil {
			return relay.Site{}, b.explain(ctx, connecting, err)
		}
	}
	return b.site, nil
}

func (b *Broker) locate(ctx context.Context) error {
	began, unchecked := time.Now(), b.unchecked.Swap(false)
	r, err := b.tracker.Check(ctx, "")
	if switchover.Crowded(err) { // the pool may have the server's last connection
		reconnect.CloseIdle(b.db)
		r, err = b.tracker.Check(ctx, "")
	}
	unnamed := errors.Is(err, switchover.ErrUnidentified)
	if err != nil && !unnamed {
		b.unchecked.CompareAndSwap(false, unchecked)
		return &notConnected{err}
	}
	if b.unnamed.Store(unnamed); r.Moved {
		b.moved.Store(&r.Switchover)
		reconnect.CloseIdle(b.db)
		if b.pipelines != nil {
			b.pipelines.roundTrip.Forget()
		}
	}
	if lost := b.lost.Swap(false); !r.Sole && !lost && b.site.ID != "" && b.site.ID != r.Reached.ID {
		return errUnsteady
	}
	b.site, b.checked = relay.Site{ID: r.Reached.ID, Name: r.Reached.Name, Data: r.Reached.Data}, began
	return nil
}

// Follow implements [relay.Follower]. It returns the move that Locate has found. It asks the
// server only if events have been published without a [relay.SiteOf] since the last check.
func (b *Broker) Follow(ctx context.Context) (news relay.Switchover, err error) {
	if b.Moves() && b.unchecked.Load() {
		_, err = b.Locate(ctx)
	}
	if moved := b.moved.Swap(nil); moved != nil {
		news = *moved
	}
	if err == nil && b.unnamed.Load() {
		err = switchover.ErrUnidentified
	}
	return news, err
}
