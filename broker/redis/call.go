package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/internal/conn/failover"
	"github.com/postrider/postrider/relay"
)

// call is the state of one Publish. It belongs to the goroutine that runs it.
type call struct {
	events []relay.Event
	errs   []error
	chains keychain.Chains
	// turn are the events that wait for no other: the first undecided of each key.
	turn []int32
	// sentOn are the events that a cluster has sent to another node.
	sentOn map[int32]redirect
	// reached has, for each event of a turn, the last event that was stored with it (run.go).
	reached []int32
	// singly says that the rest of the call sends no runs.
	singly bool
	cutoff keychain.Cutoff
	// home is the master, or the node that knows where a cluster's streams are.
	home string
}

// batch is what one node gets in a turn. errs are its answers, in the order of
// events.
type batch struct {
	addr   string
	events []int32
	errs   []error
}

// takeTurn sends the events whose turn it is and makes the next turn.
func (b *Broker) takeTurn(ctx context.Context, c *call) {
	batches := b.split(c)
	if len(batches) == 1 {
		b.exchange(ctx, c, batches[0])
	} else {
		var nodes sync.WaitGroup
		for _, to := range batches {
			nodes.Go(func() { b.exchange(ctx, c, to) })
		}
		nodes.Wait()
	}
	c.turn = c.turn[:0]
	late := c.cutoff.Passed()
	for _, from := range batches {
		for n, i := range from.events {
			err := from.errs[n]
			if to, ok := errors.AsType[redirect](err); ok {
				if err = b.redirect(c, i, to); err == nil {
					c.turn = append(c.turn, i)
					continue
				}
			}
			switch {
			case errors.Is(err, errRunRefused):
				c.turn, c.singly = append(c.turn, i), true
			case err != nil:
				c.chains.Fail(c.errs, i, err)
			default:
				c.follow(c.reached[i], late)
			}
		}
	}
}

// follow gives the next turn to the successor of a stored event, unless the call is late.
func (c *call) follow(stored int32, late bool) {
	switch next := c.chains.Next(stored); {
	case next < 0:
	case late:
		c.chains.Fail(c.errs, next, relay.ErrNotSent)
	default:
		c.turn = append(c.turn, next)
	}
}

// split makes one batch for each node that is written to.
func (b *Broker) split(c *call) []*batch {
	if !b.router.clustered() {
		return []*batch{{addr: c.home, events: slices.Clone(c.turn)}}
	}
	var batches []*batch
	byAddr := make(map[string]*batch)
	for _, i := range c.turn {
		addr := cmp.Or(c.sentOn[i].addr, b.router.owner(c.events[i].Destination), c.home)
		to := byAddr[addr]
		if to == nil {
			to = &batch{addr: addr}
			byAddr[addr] = to
			batches = append(batches, to)
		}
		to.events = append(to.events, i)
	}
	return batches
}

// maxPipeline is about how many bytes go out before the answers are read. A call
// that ends while it writes has no answer at all, so one that is too large for its
// time would get nowhere, however often it was repeated.
const maxPipeline = 1 << 20

// exchange sends a batch and fills in its answers.
func (b *Broker) exchange(ctx context.Context, c *call, to *batch) {
	to.errs = make([]error, len(to.events))
	defer b.leaveIfFailing(ctx, c, to, time.Now())
	l, err := b.take(ctx, to.addr)
	if err == nil {
		defer b.links.give(l)
		defer l.cutAfter(ctx)()
		if err = b.meet(ctx, l); err == nil {
			err = b.enoughReplicas(ctx, l)
		}
	}
	if err != nil {
		for n := range to.errs {
			to.errs[n] = err
		}
		return
	}
	var w writer
	w.grow(c, to.events)
	for from := 0; from < len(to.events); {
		end, size := from, 0
		for ; end < len(to.events) && size < maxPipeline; end++ {
			size += sizeOf(&c.events[to.events[end]])
		}
		if l.dead.Load() {
			for n := from; n < end; n++ {
				to.errs[n] = keychain.Untried(b.unsent(ctx, &c.events[to.events[n]]))
			}
		} else {
			b.pipeline(ctx, l, c, &w, to.events[from:end], to.errs[from:end])
		}
		from = end
	}
}

// leaveIfFailing forgets a node after a few seconds of outage, and also the node that has named it.
func (b *Broker) leaveIfFailing(ctx context.Context, c *call, to *batch, began time.Time) {
	if _, redirected := errors.AsType[redirect](to.errs[0]); redirected && c.sentOn[to.events[0]].hops < maxHops || isOtherServer(to.errs[0]) {
		return
	}
	outage, _ := b.outages.LoadOrStore(to.addr, new(failover.Outage))
	if outage.(*failover.Outage).Record(ctx, b.Destination(c.events[0]), began, to.errs...) {
		b.lost(ctx, c.home)
		b.lost(ctx, to.addr)
	}
}

// pipeline sends events of one batch and waits for their answers.
func (b *Broker) pipeline(ctx context.Context, l *link, c *call, w *writer, events []int32, errs []error) {
	pipe := l.client.Pipeline()
	sent := make([]goredis.Cmder, len(events))
	for n, i := range events {
		args, err := w.xadd(&b.cfg, &c.events[i])
		if err != nil {
			errs[n] = relay.Permanent(fmt.Errorf("publish to redis, topic %q: %w", c.events[i].Topic, err))
			continue
		}
		if c.sentOn[i].asking {
			_ = pipe.Process(ctx, goredis.NewStatusCmd(ctx, "ASKING")) // queues; cannot fail
		}
		if run := b.run(l, c, w, i, args); run != nil {
			sent[n] = goredis.NewSliceCmd(ctx, run...)
		} else {
			sent[n] = goredis.NewStringCmd(ctx, args...)
		}
		_ = pipe.Process(ctx, sent[n])
	}
	if pipe.Len() == 0 {
		return
	}
	var confirmed *goredis.IntCmd
	if b.cfg.WaitReplicas > 0 {
		confirmed = b.wait(ctx)
		_ = pipe.Process(ctx, confirmed)
	}
	began := time.Now()
	if _, err := pipe.Exec(ctx); err == nil { // an error is the first of the commands'
		l.roundTrip.Note(time.Since(began))
	}
	stillMaster := sync.OnceValue(func() error { return b.stillMaster(ctx, l) })
	last := -1 // of the events that were accepted
	for n, cmd := range sent {
		if cmd == nil {
			continue
		}
		e := &c.events[events[n]]
		c.reached[events[n]] = events[n]
		if run, ok := cmd.(*goredis.SliceCmd); ok {
			errs[n] = b.runOutcome(ctx, l, c, events[n], run)
		} else {
			errs[n] = b.outcome(ctx, l, e, cmd.Err())
		}
		if errs[n] == nil && confirmed != nil {
			errs[n] = b.confirm(ctx, l, e, confirmed)
		}
		if errs[n] == nil {
			errs[n] = stillMaster()
		}
		if errs[n] == nil {
			last = n
		}
	}
	if last >= 0 {
		giveReceipt(ctx, l, c.events[events[last]].Destination, lastID(sent[last]))
	}
}

// wait asks how many replicas have everything that was written on the connection.
func (b *Broker) wait(ctx context.Context) *goredis.IntCmd {
	return goredis.NewIntCmd(ctx, "WAIT", b.cfg.WaitReplicas, max(b.cfg.WaitTimeout.Milliseconds(), 1))
}

// confirm turns the answer to WAIT into the outcome of an event that the master
// has. The event will be sent again, so there may be two entries of it.
func (b *Broker) confirm(ctx context.Context, l *link, e *relay.Event, confirmed *goredis.IntCmd) error {
	if err := confirmed.Err(); err != nil {
		return b.outcome(ctx, l, e, err)
	}
	if n := int(confirmed.Val()); n < b.cfg.WaitReplicas {
		b.short.Store(b.shard(l), true)
		return b.fewReplicas(ctx, l, fmt.Sprintf("publish to redis, topic %q", e.Topic), n)
	}
	return nil
}

// enoughReplicas looks before it writes while replicas are missing: otherwise
// each try of an event would leave one more entry of it on the master.
func (b *Broker) enoughReplicas(ctx context.Context, l *link) error {
	if _, short := b.short.Load(b.shard(l)); !short {
		return nil
	}
	cmd := b.wait(ctx)
	err := l.client.Process(ctx, cmd)
	if isAnswer(err) { // a replica refuses WAIT, and only a write is redirected to its master
		return nil
	}
	if err != nil {
		return b.connectError(ctx, l, err)
	}
	if n := int(cmd.Val()); n < b.cfg.WaitReplicas {
		return b.fewReplicas(ctx, l, "publish to redis", n)
	}
	b.short.Delete(b.shard(l))
	return nil
}

// shard names the set of replicas behind a link. Without a cluster there is only one, whichever
// server is its master.
func (b *Broker) shard(l *link) string {
	if b.router.clustered() || b.membersLearned.Load() != nil {
		return l.addr
	}
	return ""
}

func (b *Broker) fewReplicas(ctx context.Context, l *link, doing string, n int) error {
	if b.cfg.SentinelMaster != "" {
		// After a failover the old master does not know yet that it is none. It
		// takes events, and has lost its replicas to the new one.
		b.lost(ctx, l.addr)
		l.dead.Store(true)
	}
	err := fmt.Errorf("%s: %d of %d replicas confirmed within %s", doing, n, b.cfg.WaitReplicas, b.cfg.WaitTimeout.Round(time.Millisecond))
	return relay.Unavailable(relay.Hint(err, "check that the replicas run and follow, or lower wait_replicas"))
}
