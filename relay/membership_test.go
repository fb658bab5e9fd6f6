package relay

import (
	"context"
	"testing"
	"time"
)

// soleLeaser is the lease table of an outbox with one relay.
type soleLeaser struct {
	Store
	Leaser
	self Member
	err  error
}

func (l *soleLeaser) Join(_ context.Context, m Member) (Fence, error) {
	l.self = m
	return m.Fence, nil
}

func (l *soleLeaser) Renew(context.Context, Fence, []string) ([]Member, error) {
	return []Member{l.self}, l.err
}

func (l *soleLeaser) Claim(_ context.Context, _ Fence, lanes Lanes) (Lanes, error) {
	l.self.Lanes = lanes
	return lanes, nil
}

func TestMembership_PublishesOnlyWithinItsLease(t *testing.T) {
	t.Parallel()
	store := &soleLeaser{}
	p, now := wired(t, store), time.Now()
	m := p.membership
	for range 2 { // the join, then a renewal with its claim
		want(t, "serves", m.serves(), false)
		m.step(now)
		finish(p)
	}
	want(t, "lanes", m.owned, AllLanes)
	last := now.Add(p.cfg.Lease - p.cfg.PublishTimeout)
	want(t, "may publish in time", m.mayPublish(last), true)
	want(t, "may publish too late", m.mayPublish(last.Add(1)), false)

	buffered(p, "ab")
	store.err = ErrLeaseLost
	m.step(now.Add(m.tick()))
	finish(p)
	want(t, "serves after the eviction", m.serves(), false)
	want(t, "buffered", len(p.buffer.items), 0)
}

func TestBalancer_Plans(t *testing.T) {
	t.Parallel()
	member := func(name string, lanes Lanes, unreachable ...string) Member {
		return Member{Fence: Fence{Instance: name}, Beat: 1, Read: ReadPoll, Lanes: lanes, Unreachable: unreachable}
	}
	none, half := Lanes{}, firstLanes(AllLanes, 128)
	for name, c := range map[string]struct {
		members       []Member
		claim, giveUp int
	}{
		"alone":                  {[]Member{member("a", none)}, 256, 0},
		"first of three":         {[]Member{member("a", none), member("b", none), member("c", none)}, 86, 0},
		"a peer has joined":      {[]Member{member("a", AllLanes), member("b", none)}, 0, 128},
		"a peer reaches more":    {[]Member{member("a", half, "x"), member("b", AllLanes.Minus(half))}, 0, 1},
		"nobody reaches it":      {[]Member{member("a", half, "x"), member("b", AllLanes.Minus(half), "x")}, 0, 0},
		"it probes for recovery": {[]Member{member("a", none, "?x"), member("b", half)}, 1, 0},
	} {
		p := wired(t, &stubStore{})
		p.connection.server.Lanes = true
		claim, giveUp := p.membership.balancer.plan(c.members, 0, time.Now())
		want(t, name, [2]int{claim.Len(), giveUp}, [2]int{c.claim, c.giveUp})
	}
}
