package modeltest

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/relay"
)

// logServer is a broker like Redis. It stores each event that it gets, and forgets the last ones in a crash.
type logServer struct {
	// reach bounds what a crash takes, unless it is 0.
	reach time.Duration
	// oneStream says that all topics have one destination, and so share batches.
	oneStream bool

	mu      sync.Mutex
	run     int
	loaded  time.Time // until when it answers nothing but its run
	slowTo  time.Time // until when an audit needs perReceipt for each receipt
	seq     uint64
	entries []logEntry
	// last is the newest entry that it remembers, even if that was trimmed.
	last logEntry
	// read is what the consumer has read and trimmed, and accepted all that was ever acknowledged.
	read, accepted []logEntry
}

// logEntry has no key if it is another producer's.
type logEntry struct {
	seq  uint64
	run  int
	at   time.Time
	key  relay.Key
	body string
}

func (s *logServer) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *logServer) append(e logEntry) {
	s.seq++
	e.seq, e.run, e.at = s.seq, s.run, time.Now()
	s.entries, s.accepted, s.last = append(s.entries, e), append(s.accepted, e), e
}

func (s *logServer) trim() { s.read, s.entries = append(s.read, s.entries...), nil }

// crash takes the entries of the last moments.
func (s *logServer) crash(lost, loading time.Duration) {
	isLost := func(e logEntry) bool { return time.Since(e.at) < lost && (s.reach == 0 || e.run == s.run) }
	s.entries = slices.DeleteFunc(s.entries, isLost)
	if n := len(s.entries); n > 0 {
		s.last = s.entries[n-1]
	} else if n := len(s.read); n > 0 {
		s.last = s.read[n-1]
	} else {
		s.last = logEntry{}
	}
	s.run, s.loaded = s.run+1, time.Now().Add(loading)
}

func (s *logServer) isLoading() bool { return time.Now().Before(s.loaded) }

// fateOf knows only what a real server shows.
func (s *logServer) fateOf(r brokerapi.Receipt) brokerapi.Fate {
	isThere := func(e logEntry) bool { return e.seq == r.Seq }
	switch {
	case s.isLoading():
		return brokerapi.Offline
	case r.Server == strconv.Itoa(s.run):
		return brokerapi.Present
	case isThere(s.last) || slices.ContainsFunc(s.entries, isThere):
		return brokerapi.Survived
	case s.last.seq < r.Seq || len(s.read) == 0:
		return brokerapi.Forgotten
	case len(s.entries) > 0 && s.entries[0].seq < r.Seq:
		return brokerapi.Forgotten
	}
	return brokerapi.Unproven
}

// logClient is one relay's broker.
type logClient struct {
	*logServer
	dead atomic.Bool
}

func (*logClient) Hosts() []string             { return []string{"log"} }
func (*logClient) Close(context.Context) error { return nil }

func (c *logClient) Destination(e relay.Event) string {
	if c.oneStream {
		return "all"
	}
	return e.Topic
}

func (c *logClient) Epoch() (epoch string) {
	c.locked(func() { epoch = strconv.Itoa(c.run) })
	return epoch
}

func (c *logClient) Publish(ctx context.Context, events []relay.Event) []error {
	time.Sleep(time.Millisecond)
	c.mu.Lock()
	defer c.mu.Unlock()
	call, run := brokerapi.CallOf(ctx), strconv.Itoa(c.run)
	switch {
	case call.Site != "" && call.Site != run:
		return slices.Repeat([]error{relay.Unavailable(relay.ErrOtherSite)}, len(events))
	case c.dead.Load() || c.isLoading():
		return slices.Repeat([]error{relay.Unavailable(errors.New("no answer"))}, len(events))
	}
	for _, e := range events {
		c.append(logEntry{key: relay.Key{Topic: e.Topic, Key: e.Key}, body: string(e.Payload)})
	}
	if call.TakeReceipt != nil {
		call.TakeReceipt(brokerapi.Receipt{Server: run, Seq: c.seq})
	}
	return make([]error, len(events))
}

// perReceipt exceeds the time of a short audit, and lets a long one answer only some receipts.
const perReceipt = 2500 * time.Millisecond

func (c *logClient) Audit(ctx context.Context, receipts []brokerapi.Receipt) []brokerapi.Verdict {
	verdicts := make([]brokerapi.Verdict, len(receipts))
	for i, r := range receipts {
		var slow bool
		c.locked(func() { slow = time.Now().Before(c.slowTo) })
		if slow && !xtime.Sleep(ctx, perReceipt) {
			break
		}
		c.locked(func() {
			verdicts[i] = brokerapi.Verdict{Fate: c.fateOf(r), Server: strconv.Itoa(c.run), Reach: c.reach}
		})
	}
	return verdicts
}
