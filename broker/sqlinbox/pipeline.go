package sqlinbox

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/db/sql/reconnect"
	"github.com/postrider/postrider/relay"
)

// A connection to a distant server is idle for most of each round trip. So the call that gets a
// turn takes calls that wait for one along, and sends their transactions behind its own. The relay
// has one call in flight for a key, so the events of a pipeline are independent.
//
// The server runs them one after another, and a slow one would hold up the rest. Each transaction
// but the first therefore has a time by which it must begin, or else it changes nothing. Once that
// time has passed, the calls that still wait behind another leave, and are sent alone. Their first
// copies either never run, or already have the inbox row that the second copies wait for. So no
// forgotten copy can be applied after its event was given up and its key has moved on.

const (
	// maxWait is the longest that an event waits behind others, apart from the round trip. It
	// also waits for at most one waitShare of its timeout.
	// So a timeout below 5 s moves it sooner: one of 2 s after 100 ms.
	maxWait   = 250 * time.Millisecond
	waitShare = 20
	// Answers are read after all is written, so a pipeline must fit in the sockets' buffers.
	// An event above maxRequestBytes is always sent alone.
	maxPipelineBytes = 64 << 10
	maxRequestBytes  = 16 << 10
)

// pipelines is the state of a broker that may send them.
type pipelines struct {
	*postgres
	depth   depth
	waiting chan *request // unbuffered: a call offers its request while it waits for a turn
}

// request is a call's event in a pipeline.
type request struct {
	*message
	server  string
	timeout time.Duration
	// taken is set by whichever comes first: the answers before it, or the end of its wait.
	taken    atomic.Bool
	answered chan answer // has room for its one answer
}

var errAlone = errors.New("the event must be sent alone")

// pipelineDepth is 0 while events are sent alone.
func (b *Broker) pipelineDepth() int {
	if p := b.pipelines; p != nil && !p.naming.Ended() {
		return p.depth.get(p.roundTrip.Get())
	}
	return 0
}

// Places implements an interface of the relay. It is how many events the connections take at once.
func (b *Broker) Places(string) int { return b.Concurrency() * max(b.pipelineDepth(), 1) }

// pipe applies the event of a call in a pipeline, or returns errAlone.
func (b *Broker) pipe(ctx context.Context, events []relay.Event) error {
	patience, queues := patienceOf(ctx)
	if len(events) != 1 || !queues || b.pipelineDepth() == 0 || len(events[0].Payload) > maxRequestBytes {
		return errAlone
	}
	m, err := spell(&events[0])
	if err != nil || m.size() > maxRequestBytes {
		return errAlone
	}
	r := &request{message: m, server: relay.SiteOf(ctx), timeout: relay.RequestTimeout(ctx), answered: make(chan answer, 1)}
	first := false
	select {
	case b.pipelines.waiting <- r:
	case b.turns <- struct{}{}:
		first = true
	case <-ctx.Done():
		return errAlone // which fails with the cause
	case <-time.After(patience):
		return relay.ErrNotSent
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	if first {
		return b.lead(ctx, events, r)
	}
	return b.await(ctx, r)
}

// lead starts a pipeline in the caller's turn. The guard's verdict on its first event holds for all.
func (b *Broker) lead(ctx context.Context, events []relay.Event, first *request) error {
	started := false
	errs := b.guard.Publish(ctx, events, func([]relay.Event) []error {
		conn, err := b.dialect.connect(ctx, b.db)
		if err != nil {
			return []error{b.explain(ctx, connecting, err)}
		}
		started = true
		go func() { // it outlasts the call, whose result must not wait for the events behind it
			b.runPipeline(conn, first)
			_ = conn.Close()
			<-b.turns
		}()
		return []error{b.await(ctx, first)}
	})
	if !started {
		<-b.turns
	}
	return errs[0]
}

func (b *Broker) await(ctx context.Context, r *request) error {
	var a answer
	select {
	case a = <-r.answered:
	case <-ctx.Done():
		a.err = ctx.Err()
	}
	if a.late || b.pipelines.naming.Note(a.err) || b.isAstray(r.server, a.reached) {
		return errAlone
	}
	if r.server == "" {
		b.unchecked.Store(true)
	}
	if a.err != nil {
		return b.explain(ctx, applying(r.topic), a.err)
	}
	return nil
}

// runPipeline sends a request and those that wait, and gives each its answer.
func (b *Broker) runPipeline(conn *sql.Conn, first *request) {
	ctx, cancel := context.WithTimeout(context.Background(), first.timeout)
	defer cancel()
	ctx, unbind := b.closed.Bind(ctx, nil)
	defer unbind()
	var stale, astray bool
	reply := func(r *request, a answer) {
		stale, astray = stale || isStale(a.err), astray || b.isAstray(r.server, a.reached)
		r.answered <- a
	}
	err := b.pipelines.withSession(ctx, conn, func(s *session) error {
		b.pipelines.exchange(ctx, s, b.pipelines.gather(s, first, b.pipelineDepth()), reply)
		return nil
	})
	if err != nil {
		reply(first, answer{err: err})
	}
	if stale || astray {
		discard(conn)
	}
	if stale {
		reconnect.CloseIdle(b.db)
	}
}

// gather returns the requests of a pipeline. A pooler gets one at a time, because it may give the
// server's session to another client after the first commit.
func (p *pipelines) gather(s *session, first *request, most int) []*request {
	requests, bytes := []*request{first}, first.size()
	if !s.direct || s.heard.IsZero() {
		return requests
	}
	for len(requests) < most && bytes < maxPipelineBytes {
		select {
		case r := <-p.waiting:
			if r.timeout > first.timeout { // the pipeline would end too soon for it
				r.answered <- answer{late: true}
				continue
			}
			requests, bytes = append(requests, r), bytes+r.size()
		default:
			return requests
		}
	}
	return requests
}

// exchange gives a failure of the connection to the request whose turn it was. Those behind it
// leave at the end of their wait, because the server may still begin them until then.
func (p *pipelines) exchange(ctx context.Context, s *session, requests []*request, reply func(*request, answer)) {
	began, roundTrip, wait := time.Now(), p.roundTrip.Get(), min(maxWait, requests[0].timeout/waitShare)
	startBy := s.clockAt(began.Add(roundTrip + wait))
	leaving := time.AfterFunc(roundTrip+wait, func() {
		for _, r := range requests[1:] {
			if r.taken.CompareAndSwap(false, true) {
				r.answered <- answer{late: true}
			}
		}
	})
	pipeline := s.pg.StartPipeline(ctx)
	defer pipeline.Close() //nolint:errcheck // it repeats an answer's error
	s.queue(pipeline, p.parameters(requests[0].message, requests[0].server, never))
	for _, r := range requests[1:] {
		s.queue(pipeline, p.parameters(r.message, r.server, startBy))
	}
	if err := pipeline.Flush(); err != nil {
		reply(requests[0], answer{err: err})
		return
	}
	for _, r := range requests {
		if s.pg.IsClosed() {
			return
		}
		waits := r.taken.CompareAndSwap(false, true)
		if a := s.read(pipeline); waits {
			reply(r, a)
		}
	}
	leaving.Stop()
	took := time.Since(began)
	if s.direct && !s.pg.IsClosed() {
		p.roundTrip.Note(took)
	}
	p.depth.learn(s.direct && took < roundTrip+wait/2)
}
