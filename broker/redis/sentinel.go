package redis

import (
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
func (s *sentinel) ask(b *Broker, to chan<- reply) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure != nil && (s.running || time.Now().Before(s.retryAt)) {
		to <- reply{s, view{err: s.failure}}
		return
	}
	s.waiting = append(s.waiting, to)
	if !s.running {
		s.running = true
		go s.serve(b)
	}
}

// serve runs queries until no caller waits. Closing the broker ends a query.
func (s *sentinel) serve(b *Broker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.waiting) > 0 {
		callers := s.waiting
		s.waiting = nil
		s.mu.Unlock()
		v := b.query(s.addr)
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
func (b *Broker) query(addr string) view {
	ctx, cancel := context.WithTimeout(context.Background(), b.cfg.ConnectTimeout)
	defer cancel()
	if l := b.links.use(addr); l != nil {
		// A firewall may have closed the idle connection. That is no failure of the sentinel.
		if v := b.queryOn(ctx, l); v.err == nil || ctx.Err() != nil {
			return v
		}
	}
	l, err := b.open(ctx, b.newLink(addr, 0, b.cfg.sentinelLogin))
	if err != nil {
		return view{err: err}
	}
	return b.queryOn(ctx, l)
}

// queryOn runs a query on a link and returns the link to the pool.
func (b *Broker) queryOn(ctx context.Context, l *link) (v view) {
	defer b.links.give(l)
	defer l.cutAfter(ctx)()
	pipe := l.client.Pipeline()
	named := goredis.NewStringSliceCmd(ctx, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", b.cfg.SentinelMaster)
	state := goredis.NewMapStringStringCmd(ctx, "SENTINEL", "MASTER", b.cfg.SentinelMaster)
	_ = pipe.BatchProcess(ctx, named, state) // only queues them
	_, _ = pipe.Exec(ctx)                    // each command has its own error
	addr, err := named.Result()
	if err == nil && !isAnswer(state.Err()) {
		err = state.Err()
	}
	switch {
	case errors.Is(err, goredis.Nil), err == nil && len(addr) != 2:
		err = fmt.Errorf("no master %q", b.cfg.SentinelMaster)
		v.err = relay.Hint(err, "check sentinel_master: SENTINEL MASTERS lists the names")
	case err != nil:
		v.err = b.connectError(ctx, l, err)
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
