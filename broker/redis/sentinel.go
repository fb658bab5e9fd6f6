package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/relay"
)

// view is what one sentinel knows about the master, or the error of asking it.
type view struct {
	master string
	// epoch is the version of the sentinel's configuration. Each failover raises it.
	epoch int64
	// promoting is set from the start of a failover until a replica is the master.
	promoting bool
	// others is the number of other sentinels that this sentinel knows.
	others int
	// addressOnly is set if the sentinel refused to tell more than the address.
	addressOnly bool
	err         error
}

// reply is a view with the sentinel that it came from.
type reply struct {
	from *sentinel
	view
}

// sentinel sends one sentinel one query at a time. Callers that arrive during a
// query share the next one, so each reply is newer than its request.
type sentinel struct {
	addr string
	// failing is set from a failed or overdue query until the next successful one.
	failing atomic.Bool

	mu      sync.Mutex
	waiting []chan<- reply
	running bool
	// failure is the error of the last query. It is repeated until retryAt.
	failure error
	retryAt time.Time
}

// sentinelRetry is how long a sentinel is left alone after a failed query.
const sentinelRetry = time.Second

// ask sends one reply to a channel, which must have room for it.
func (s *sentinel) ask(nw *network, to chan<- reply) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure != nil && (s.running || time.Now().Before(s.retryAt)) {
		to <- reply{s, view{err: s.failure}}
		return
	}
	s.waiting = append(s.waiting, to)
	if !s.running {
		s.running = true
		go s.serve(nw)
	}
}

// serve runs queries until no caller waits. Closing the broker ends a query.
func (s *sentinel) serve(nw *network) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.waiting) > 0 {
		callers := s.waiting
		s.waiting = nil
		s.mu.Unlock()
		v := nw.query(s.addr)
		s.mu.Lock()
		s.failing.Store(v.err != nil)
		s.failure, s.retryAt = v.err, time.Now().Add(sentinelRetry)
		if v.err != nil {
			callers, s.waiting = append(callers, s.waiting...), nil
		}
		for _, to := range callers {
			to <- reply{s, v}
		}
	}
	s.running = false
}

// query asks one sentinel. It has a timeout of its own because it serves many calls.
func (nw *network) query(addr string) view {
	ctx, cancel := context.WithTimeout(context.Background(), nw.cfg.ConnectTimeout)
	defer cancel()
	if l := nw.links.use(addr); l != nil {
		// A firewall may have closed the idle connection. That is no failure of the sentinel.
		if v := nw.queryOn(ctx, l); v.err == nil || ctx.Err() != nil {
			return v
		}
	}
	l, err := nw.open(ctx, nw.newLink(addr, 0, nw.cfg.sentinelLogin))
	if err != nil {
		return view{err: err}
	}
	return nw.queryOn(ctx, l)
}

// queryOn runs a query on a link and returns the link to the pool.
func (nw *network) queryOn(ctx context.Context, l *link) (v view) {
	defer nw.links.give(l)
	defer l.cutAfter(ctx)()
	pipe := l.client.Pipeline()
	named := goredis.NewStringSliceCmd(ctx, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", nw.cfg.SentinelMaster)
	state := goredis.NewMapStringStringCmd(ctx, "SENTINEL", "MASTER", nw.cfg.SentinelMaster)
	_ = pipe.BatchProcess(ctx, named, state) // only queues them
	_, _ = pipe.Exec(ctx)                    // each command has its own error
	addr, err := named.Result()
	if err == nil && !isAnswer(state.Err()) {
		err = state.Err()
	}
	switch {
	case errors.Is(err, goredis.Nil), err == nil && len(addr) != 2:
		err = fmt.Errorf("no master %q", nw.cfg.SentinelMaster)
		v.err = relay.Hint(err, "check sentinel_master: SENTINEL MASTERS lists the names")
	case err != nil:
		v.err = nw.connectError(ctx, l, err)
	case state.Err() != nil:
		return view{master: joinHostPort(addr[0], addr[1]), addressOnly: true}
	default:
		return newView(joinHostPort(addr[0], addr[1]), state.Val())
	}
	l.dead.Store(true)
	return v
}

// newView combines the two answers of a sentinel. Until a failover has ended, the
// state holds the old master's address. The named address changes with the promotion.
func newView(named string, state map[string]string) view {
	v := view{master: joinHostPort(state["ip"], state["port"])}
	v.epoch, _ = strconv.ParseInt(state["config-epoch"], 10, 64)
	v.others, _ = strconv.Atoi(state["num-other-sentinels"])
	if slices.Contains(strings.Split(state["flags"], ","), "failover_in_progress") {
		v.master, v.promoting = named, named == v.master
	}
	return v
}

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
func (nw *network) survey(ctx context.Context, complete bool) ([]reply, error) {
	a, err := nw.cfg.address()
	if err != nil {
		return nil, nw.connectError(ctx, nil, err)
	}
	pending := nw.sentinels.at(a.hosts)
	in := make(chan reply, len(pending))
	for _, s := range pending {
		s.ask(nw, in)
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
			return nil, nw.connectError(ctx, nil, nil)
		}
	}
	return replies, nil
}

// namedMasters returns the master's address according to the sentinels with the
// newest configuration. They may know the master by different addresses.
func (nw *network) namedMasters(ctx context.Context) ([]string, error) {
	replies, err := nw.survey(ctx, false)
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
		err = fmt.Errorf("redis master %q: a failover is in progress", nw.cfg.SentinelMaster)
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
func (nw *network) stillMaster(ctx context.Context, l *link) error {
	if nw.cfg.SentinelMaster == "" {
		return nil
	}
	masters, err := nw.namedMasters(ctx)
	if err == nil && !slices.Contains(masters, l.addr) {
		err = fmt.Errorf("redis %s is no longer the master after a failover", l.addr)
		err = relay.Unavailable(relay.Hint(err, "the relay sends the events to the new master"))
	}
	if err != nil {
		// The next call asks the sentinels before it writes.
		nw.lost(ctx, l.addr)
		l.dead.Store(true)
	}
	return err
}

// checkSentinels reports what could hide a failover from the broker.
func (nw *network) checkSentinels(ctx context.Context) ([]relay.Finding, error) {
	if nw.cfg.SentinelMaster == "" {
		return nil, nil
	}
	replies, err := nw.survey(ctx, true)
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
