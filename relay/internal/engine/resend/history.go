package resend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/adapter"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// resendRun sends delivered events once more, from the history straight to one server of a
// broker. It changes no row. A replay would not do, because it queues events behind newer ones.
type resendRun struct {
	group  *Group
	broker string
	routes []*routing.Route
	site   string
	// batches takes the events for an [brokerapi.Auditable]. Without it, they are sent one by one.
	batches *batches

	ways sync.Map // by the stored topic

	mu      sync.Mutex
	sent    int
	missing string                 // why some events were left out
	refusal error                  // the first
	refused map[storeapi.Key]error // the later events of these keys were not sent
}

const missingResolved = "the history does not have the payloads that a route's query has made"

// repeatTries is how often an event is sent before an error of unknown cause ends the repetition.
const repeatTries = 3

// run gives each key to one worker, which sends its events in order.
func (p *resendRun) run(ctx context.Context, archive storeapi.Archive, q storeapi.RecallQuery) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	broker, _ := locatorOf(p.routes, p.broker).(driver.Broker)
	queues, seed := make([]chan storeapi.Row, max(adapter.ConcurrencyOf(broker), 1)), maphash.MakeSeed()
	var workers sync.WaitGroup
	for i := range queues {
		queues[i] = make(chan storeapi.Row)
		workers.Go(func() {
			for row := range queues[i] {
				if err := p.sendRow(ctx, row); err != nil {
					cancel(err)
				}
			}
		})
	}
	q.Topic = func(name string) bool { return p.way(name) != nil }
	var told time.Time
	missing, err := archive.Recall(ctx, q, func(row storeapi.Row) error {
		if p.group.Loop.IsDrain() && time.Since(told) >= time.Second {
			told = time.Now()
			p.group.Loop.Call(ctx, p.group.events.Resending)
		}
		select {
		case queues[maphash.String(seed, cmp.Or(row.Key.Key, routing.IdentityOf(&row)))%uint64(len(queues))] <- row:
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

// way returns how the delivered events of a stored topic reach the broker, or nil if they do not.
//
// An event from before its route got branches was sent to one place, so it goes by one branch, the
// first that leads to the broker. The others never had it.
func (p *resendRun) way(name string) *routing.Topic {
	if way, known := p.ways.Load(name); known {
		return way.(*routing.Topic)
	}
	way := p.findWay(p.group.cfg.Outbox.Topic(name, p.routes))
	p.ways.Store(name, way)
	return way
}

func (p *resendRun) findWay(t *routing.Topic) *routing.Topic {
	if t.Route == nil || p.batches != nil && !p.batches.wants(t) {
		return nil
	}
	for _, way := range append([]*routing.Route{t.Route}, t.Route.BranchRoutes...) {
		if way.Broker == p.broker {
			return t.Via(way)
		}
	}
	return nil
}

// sendRow returns an error that is not about the event.
func (p *resendRun) sendRow(ctx context.Context, row storeapi.Row) error {
	_, branch := naming.CutBranch(row.Topic)
	t := p.way(row.Topic)
	if t == nil || row.LastError == storeapi.DroppedNote || t.Branch != branch && !t.Route.Rule.Takes(&row) {
		return nil
	}
	if t.Branch != branch { // a refusal holds back the later copies of the key
		row.Topic = naming.CopyTopic(t.Base, t.Branch)
	}
	if p.batches != nil {
		return p.batches.add(ctx, periodTopic(&routing.Topic{Written: t.Written, Branch: branch}), t, row)
	}
	return p.send(ctx, t, row)
}

func (p *resendRun) send(ctx context.Context, t *routing.Topic, row storeapi.Row) error {
	if p.skips(t, row.Key) {
		return nil
	}
	way := &path{t, destinations.PauseNamesOf(t, &row)}
	err := p.group.pauses.begin(way)
	if errors.Is(err, errRepeatPaused) {
		p.postpone(row.Key)
		return nil
	}
	if err != nil {
		return err
	}
	defer p.group.pauses.end(way)
	e, err := t.Encode(ctx, &row, p.group.Redact)
	if err == nil {
		if err = p.publish(ctx, t.Route.Adapter, e); err != nil {
			err = t.Route.Redacted(err, &row, p.group.Redact)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err == nil:
		p.sent++
	case errclass.Refused(err) || errclass.IsAmbiguous(err):
		// Without its marks, the error does not count against the later events of the key.
		err = errclass.Hint(fmt.Errorf("send event %s again after a switchover: %s", routing.IdentityOf(&row), err.Error()), errclass.HintOf(err))
		p.refusal = cmp.Or(p.refusal, err)
		if row.Key.Key != "" {
			p.refused[row.Key] = err
		}
	default:
		return err
	}
	return nil
}

// postpone leaves a paused event, and the later ones of its key, to a later repetition.
func (p *resendRun) postpone(key storeapi.Key) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refusal = cmp.Or(p.refusal, errRepeatPaused)
	if key.Key != "" {
		p.refused[key] = errclass.ErrNotSent
	}
}

func (p *resendRun) skips(t *routing.Topic, key storeapi.Key) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t.Route.Resolve != "" {
		p.missing = missingResolved
		return true
	}
	return p.refused[key] != nil
}

func (p *resendRun) publish(ctx context.Context, b driver.Broker, e driver.Event) (err error) {
	timeout := p.group.cfg.PublishTimeout
	for tries := 0; tries < repeatTries; {
		told := brokerapi.CallOf(ctx)
		told.Site, told.RequestTimeout = p.site, timeout
		call, cancel := context.WithTimeout(brokerapi.WithCall(ctx, told), 2*timeout)
		err = adapter.Publish(call, b, []driver.Event{e})[0]
		cancel()
		if err == nil || errclass.ClassOf(err) != errclass.ClassUnknown || ctx.Err() != nil {
			break
		}
		if !errors.Is(err, errclass.ErrNotSent) {
			tries++
		}
	}
	return err
}
