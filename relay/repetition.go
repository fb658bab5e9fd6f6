package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"sync"
	"time"
)

// repetition sends delivered events once more, from the history straight to one server of a
// [Locator]. It changes no row. A replay would not do, because it queues events behind newer ones.
type repetition struct {
	*env
	broker string
	routes []*route
	pauses *sharedPauses
	site   string

	mu      sync.Mutex
	sent    int
	missing string        // why some events were left out
	refusal error         // the first
	refused map[Key]error // the later events of these keys were not sent
}

// repeatTries is how often an event is sent before an error of unknown cause ends the repetition.
const repeatTries = 3

// run gives each key to one worker, which sends its events in order.
func (p *repetition) run(ctx context.Context, archive Archive, q RecallQuery) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	broker, _ := locatorOf(p.routes, p.broker).(Broker)
	queues, seed := make([]chan Row, max(concurrencyOf(broker), 1)), maphash.MakeSeed()
	var workers sync.WaitGroup
	for i := range queues {
		queues[i] = make(chan Row)
		workers.Go(func() {
			for row := range queues[i] {
				if err := p.sendAll(ctx, row); err != nil {
					cancel(err)
				}
			}
		})
	}
	q.Topic = func(name string) bool { return len(p.topics(name)) > 0 }
	var told time.Time
	missing, err := archive.Recall(ctx, q, func(row Row) error {
		if p.loop.once && time.Since(told) >= time.Second { // a Drain must not give up on the events that wait for this
			told = time.Now()
			p.loop.call(ctx, p.pass.progress)
		}
		select {
		case queues[maphash.String(seed, cmp.Or(row.Key.Key, row.identity()))%uint64(len(queues))] <- row:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	for _, queue := range queues {
		close(queue)
	}
	workers.Wait()
	p.missing = cmp.Or(missing, p.missing)
	return cmp.Or(context.Cause(ctx), err)
}

// topics returns how the delivered events of a topic reach the broker, if they do. Those that were
// sent before their route got branches go by each branch that leads there.
func (p *repetition) topics(name string) (all []*topic) {
	names := router{env: p.env}
	t := names.parse(name)
	rt := names.match(p.routes, t)
	if rt == nil {
		return nil
	}
	for _, way := range append([]*route{rt}, rt.branches...) {
		if way.Broker == p.broker {
			all = append(all, &topic{name: t.name, base: t.base, branch: way.rule.name, schema: t.schema, written: t.written, route: way})
		}
	}
	return all
}

// sendAll returns an error that is not about the event.
func (p *repetition) sendAll(ctx context.Context, row Row) error {
	_, branch := CutBranch(row.Topic)
	for _, t := range p.topics(row.Topic) {
		if row.LastError == DroppedNote || t.branch != branch && !t.route.rule.takes(&row) {
			continue
		}
		if t.branch != branch { // a refusal holds back the later copies of the key
			row.Topic = CopyTopic(t.base, t.branch)
		}
		if err := p.send(ctx, t, row); err != nil {
			return err
		}
	}
	return nil
}

func (p *repetition) send(ctx context.Context, t *topic, row Row) error {
	if p.skips(t, row.Key) {
		return nil
	}
	way := &repeatedEvent{t, &destination{name: t.destinationName(p.db.Name, &row), brokerName: p.broker}}
	err := p.pauses.begin(way)
	if errors.Is(err, errRepeatPaused) {
		p.postpone(row.Key)
		return nil
	}
	if err != nil {
		return err
	}
	defer p.pauses.end(way)
	var sent *Row
	events := publisher{env: p.env}
	e, err := events.serializedEvent(ctx, &batch{}, &item{row: row, queue: &queue{topic: t}}, &sent)
	if err == nil {
		if err = p.publish(ctx, t.route.broker, e); err != nil {
			err = p.withhold(err, t.route, &row)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err == nil:
		p.sent++
	case refused(err) || isAmbiguous(err):
		// Without its marks, the error does not count against the later events of the key.
		err = Hint(fmt.Errorf("send event %s again after a switchover: %s", row.identity(), err.Error()), HintOf(err))
		if p.refusal = cmp.Or(p.refusal, err); row.Key.Key != "" {
			p.refused[row.Key] = err
		}
	default:
		return err
	}
	return nil
}

// postpone leaves a paused event, and the later ones of its key, to a later repetition.
func (p *repetition) postpone(key Key) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refusal = cmp.Or(p.refusal, errRepeatPaused)
	if key.Key != "" {
		p.refused[key] = ErrNotSent
	}
}

func (p *repetition) skips(t *topic, key Key) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t.route.Resolve != "" {
		p.missing = "the history does not have the payloads that a route's query has made"
		return true
	}
	return p.refused[key] != nil
}

func (p *repetition) publish(ctx context.Context, b Broker, e Event) (err error) {
	timeout := p.cfg.PublishTimeout
	for tries := 0; tries < repeatTries; {
		call, cancel := context.WithTimeout(WithRequestTimeout(WithSite(ctx, p.site), timeout), 2*timeout)
		err = safePublish(call, b, []Event{e})[0]
		cancel()
		if err == nil || classOf(err) != unknown || ctx.Err() != nil {
			break
		}
		if !errors.Is(err, ErrNotSent) {
			tries++
		}
	}
	return err
}
