package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/postrider/postrider/relay"
)

// In a planned failover the old master accepts writes for about ten seconds after
// its replica was promoted, and then discards them. Only the sentinels know that,
// and at first only the sentinel that leads the failover. So the broker asks all
// sentinels after each pipeline, before its events count as accepted. If no sentinel
// has begun a failover by then, the events were written before the promotion.

// sentinels holds a broker's sentinels by address.
type sentinels struct {
	mu     sync.Mutex
	byAddr map[string]*sentinel
}

// at returns the sentinels at these addresses and forgets all others, because a
// url_file may change.
func (s *sentinels) at(addrs []string) []*sentinel {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, kept := make([]*sentinel, 0, len(addrs)), make(map[string]*sentinel, len(addrs))
	for _, addr := range addrs {
		if kept[addr] != nil {
			continue
		}
		if kept[addr] = s.byAddr[addr]; kept[addr] == nil {
			kept[addr] = &sentinel{addr: addr}
		}
		all = append(all, kept[addr])
	}
	s.byAddr = kept
	return all
}

// survey asks all sentinels of the URL at once. Unless complete is set, it does not
// wait for failing sentinels once another sentinel has answered.
func (b *Broker) survey(ctx context.Context, complete bool) ([]reply, error) {
	a, err := b.cfg.address()
	if err != nil {
		return nil, b.connectError(ctx, nil, err)
	}
	pending := b.sentinels.at(a.hosts)
	in := make(chan reply, len(pending))
	for _, s := range pending {
		s.ask(b, in)
	}
	var replies []reply
	working := func(s *sentinel) bool { return !s.failing.Load() }
	for answered := false; len(pending) > 0 && (complete || !answered || slices.ContainsFunc(pending, working)); {
		select {
		case r := <-in:
			replies, answered = append(replies, r), answered || r.err == nil
			pending = slices.DeleteFunc(pending, func(s *sentinel) bool { return s == r.from })
		case <-ctx.Done():
			if !errors.Is(context.Cause(ctx), context.Canceled) {
				for _, s := range pending {
					s.failing.Store(true)
				}
			}
			return nil, b.connectError(ctx, nil, nil)
		}
	}
	return replies, nil
}

// namedMasters returns the master's address according to the sentinels with the
// newest configuration. They may know the master by different addresses.
func (b *Broker) namedMasters(ctx context.Context) ([]string, error) {
	replies, err := b.survey(ctx, false)
	if err != nil {
		return nil, err
	}
	var (
		masters   []string
		epoch     int64
		promoting bool
	)
	for _, r := range replies {
		switch {
		case r.err != nil:
			err = fmt.Errorf("ask redis sentinel %s: %w", r.from.addr, r.err)
		case r.epoch > epoch:
			masters, epoch, promoting = []string{r.master}, r.epoch, r.promoting
		case r.epoch == epoch:
			masters, promoting = append(masters, r.master), promoting || r.promoting
		}
	}
	if promoting {
		err = fmt.Errorf("redis master %q: a failover is in progress", b.cfg.SentinelMaster)
		return nil, relay.Unavailable(relay.Hint(err, "delivery resumes when the sentinels have promoted a replica; if it does not, see their logs"))
	}
	if len(masters) == 0 {
		return nil, relay.Unavailable(err)
	}
	slices.Sort(masters)
	return slices.Compact(masters), nil
}

// stillMaster returns nil if what was written on a link so far went to the master.
// Otherwise the events are sent again, so the new master may get them twice.
func (b *Broker) stillMaster(ctx context.Context, l *link) error {
	if b.cfg.SentinelMaster == "" {
		return nil
	}
	masters, err := b.namedMasters(ctx)
	if err == nil && !slices.Contains(masters, l.addr) {
		err = fmt.Errorf("redis %s is no longer the master after a failover", l.addr)
		err = relay.Unavailable(relay.Hint(err, "the relay sends the events to the new master"))
	}
	if err != nil {
		// The next call asks the sentinels before it writes.
		b.lost(ctx, l.addr)
		l.dead.Store(true)
	}
	return err
}

// checkSentinels reports what could hide a failover from the broker.
func (b *Broker) checkSentinels(ctx context.Context) ([]relay.Finding, error) {
	if b.cfg.SentinelMaster == "" {
		return nil, nil
	}
	replies, err := b.survey(ctx, true)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(replies, func(a, b reply) int { return strings.Compare(a.from.addr, b.from.addr) })
	const risk = "a planned failover can lose the events of about a second"
	var found []relay.Finding
	total := 0
	for _, r := range replies {
		total = max(total, r.others+1)
		switch {
		case r.err != nil:
			found = append(found, relay.Finding{
				Problem: fmt.Sprintf("sentinel %s does not answer: %v", r.from.addr, r.err),
				Hint:    cmp.Or(relay.HintOf(r.err), "check that the sentinel runs and that the relay can reach it"),
			})
		case r.addressOnly:
			found = append(found, relay.Finding{
				Problem: fmt.Sprintf("sentinel %s refuses SENTINEL MASTER: %s", r.from.addr, risk),
				Hint:    "grant sentinel_user +sentinel|master",
			})
		}
	}
	if len(replies) < total {
		found = append(found, relay.Finding{
			Problem: fmt.Sprintf("the URL names %d of %d sentinels: %s if another sentinel leads it", len(replies), total, risk),
			Hint:    "list every sentinel in the broker's URL",
		})
	}
	return found, nil
}
