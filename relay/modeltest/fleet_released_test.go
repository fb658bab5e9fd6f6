package modeltest

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/postrider/postrider/internal/storeapi"
	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
)

// releasedStore makes a relay share the lanes as release 968f0876 does. The relay writes and reads
// only the parts of a report that the release knows, and claims no more than the share that the
// release computes from its own settings. The rest of the relay is today's code, so the rules
// demand nothing of it that the release does not do.
type releasedStore struct {
	*memory.Store
	setup setup

	mu       sync.Mutex
	room     int  // the lanes that it may claim until its next renewal
	inherits bool // it has evicted a relay, and then takes all free lanes
}

func (s *releasedStore) Renew(ctx context.Context, f driver.Fence, lines []string) ([]relay.Member, error) {
	members, err := s.Store.Renew(ctx, f, releasedLines(lines, nil))
	if err != nil {
		return nil, err
	}
	for i := range members {
		members[i].Unreachable = releasedLines(members[i].Unreachable, &selfreport.Announcement{Active: s.setup.Active, LeaseMillis: lease.Milliseconds()})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	share, sharing := s.share(slices.Clone(members))
	if s.room = share - members[0].Lanes.Len(); s.inherits && sharing {
		s.room = storeapi.AllLanes.Len()
	}
	s.inherits = false
	return members, nil
}

func (s *releasedStore) Evict(ctx context.Context, f driver.Fence, dead relay.Member) (bool, error) {
	done, err := s.Store.Evict(ctx, f, dead)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inherits = s.inherits || done
	return done, err
}

func (s *releasedStore) Claim(ctx context.Context, f driver.Fence, lanes driver.Lanes) (driver.Lanes, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var allowed driver.Lanes
	for _, lane := range lanes.List()[:min(max(s.room, 0), lanes.Len())] {
		allowed.Add(lane)
	}
	got, err := s.Store.Claim(ctx, f, allowed)
	s.room -= got.Len()
	return got, err
}

// releasedLines leaves of a renewal what the release knows. It also drops the relay's error, which
// can only be about the claims that Claim has cut short, and would pass for a warning in the status.
// assumed stands in for the announcement, without which today's code would stand by.
func releasedLines(lines []string, assumed *selfreport.Announcement) []string {
	lines, encoded := selfreport.Detach(lines)
	if last := len(lines) - 1; last >= 0 && lines[last] == "="+relay.ReadPoll {
		lines = lines[:last]
	}
	r := selfreport.Decode(encoded)
	known := selfreport.Report{Outages: r.Outages, Failing: r.Failing, NoRoute: r.NoRoute, Partial: r.Partial, ShortLease: r.ShortLease, Fleet: assumed}
	return known.Attach(slices.Clone(lines))
}

// share returns the number of lanes that the release gives the first member, and whether that is
// among the relays that share them.
func (s *releasedStore) share(members []relay.Member) (lanes int, shares bool) {
	self, most := members[0].Instance, 1 // if all relays tail the log
	for i := range members {
		m := &members[i]
		if m.Unreachable, m.Read = selfreport.CutRead(m.Unreachable); m.Read == relay.ReadPoll && m.Beat > 0 {
			most = s.setup.Active
		}
	}
	sharing, probing := releasedCandidates(slices.DeleteFunc(members, func(m relay.Member) bool { return m.Silent > s.setup.lease()/2 }))
	isSelf := func(m relay.Member) bool { return m.Instance == self }
	byName := func(a, b relay.Member) int { return cmp.Compare(a.Instance, b.Instance) }
	if shares = slices.ContainsFunc(sharing, isSelf); most > 0 {
		slices.SortFunc(sharing, func(a, b relay.Member) int {
			return cmp.Or(cmp.Compare(min(b.Lanes.Len(), 1), min(a.Lanes.Len(), 1)), byName(a, b))
		})
		sharing, probing = sharing[:min(len(sharing), most)], nil
	}
	slices.SortFunc(sharing, byName)
	if i := slices.IndexFunc(sharing, isSelf); i >= 0 {
		return (storeapi.AllLanes.Len() - len(probing) + len(sharing) - 1 - i) / len(sharing), shares
	}
	if slices.ContainsFunc(probing, isSelf) {
		return 1, shares
	}
	return 0, shares
}

// releasedCandidates returns the relays that get a share, and those that get one lane for a recovery probe.
func releasedCandidates(live []relay.Member) (sharing, probing []relay.Member) {
	probes := func(name string) bool { return strings.HasPrefix(name, "?") }
	reached := func(name string) bool {
		return !probes(name) && slices.ContainsFunc(live, func(m relay.Member) bool {
			return len(m.Unreachable) < 64 && !slices.Contains(m.Unreachable, name)
		})
	}
	for _, m := range live {
		switch {
		case slices.ContainsFunc(m.Unreachable, reached):
		case slices.ContainsFunc(m.Unreachable, probes):
			probing = append(probing, m)
		default:
			sharing = append(sharing, m)
		}
	}
	switch {
	case len(sharing) > 0:
		return sharing, probing
	case len(probing) > 0:
		return probing, nil
	}
	return live, nil
}
