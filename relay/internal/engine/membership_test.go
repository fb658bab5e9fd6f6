package engine

import (
	"context"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/liveness"
)

// soleLeaser is the lease table of an outbox with one relay.
type soleLeaser struct {
	storeapi.Store
	self driver.Member
	err  error
}

func (l *soleLeaser) Join(_ context.Context, m driver.Member) (driver.Fence, error) {
	l.self = m
	return m.Fence, nil
}

func (l *soleLeaser) Convert(context.Context) error { return nil }

func (l *soleLeaser) Places(context.Context) (string, error) { return "", nil }

func (l *soleLeaser) Renew(_ context.Context, _ driver.Fence, report string) ([]driver.Member, error) {
	l.self.Beat, l.self.Report = l.self.Beat+1, report
	return []driver.Member{l.self}, l.err
}

func (l *soleLeaser) Claim(_ context.Context, _ driver.Fence, lanes driver.Lanes) (driver.Lanes, error) {
	l.self.Lanes = lanes
	return lanes, nil
}

func TestMembership_PublishesOnlyWithinItsLease(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		store := &soleLeaser{}
		p, now := wired(t, store), time.Now()
		m := p.membership
		for range 3 { // the join, the conversion, and a renewal with its claim
			want(t, "serves", m.Serves(), false)
			m.Step(now)
			finish(p)
		}
		want(t, "owns all lanes", m.Serves() && m.LanesToFetch() == nil, true)
		last := now.Add(p.cfg.Lease - p.cfg.PublishTimeout)
		want(t, "may publish in time", m.MayPublish(last), true)
		want(t, "may publish too late", m.MayPublish(last.Add(1)), false)

		buffered(p, "ab")
		store.err = errclass.ErrLeaseLost
		m.Step(now.Add(p.cfg.Lease / liveness.RenewalsPerLease))
		finish(p)
		want(t, "serves after the eviction", m.Serves(), false)
		want(t, "buffered", p.buffer.Len(), 0)
	})
}
