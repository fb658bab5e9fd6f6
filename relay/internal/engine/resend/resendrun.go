package resend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"sync"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/adapter"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// resendRun sends delivered events once more to one server of a [driver.Locator], one by one.
type resendRun struct {
	*history
	site string

	mu      sync.Mutex
	sent    int
	missing string                 // why some events were left out
	refusal error                  // the first
	refused map[storeapi.Key]error // the later events of these keys were not sent
}

// run gives each key to one worker, which sends its events in order.
func (p *resendRun) run(ctx context.Context, q storeapi.RecallQuery) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	broker, _ := adapterOf[driver.Broker](p.routes, p.broker)
	queues, seed := make([]chan recalled, max(adapter.ConcurrencyOf(broker), 1)), maphash.MakeSeed()
	var workers sync.WaitGroup
	for i := range queues {
		queues[i] = make(chan recalled)
		workers.Go(func() {
			for e := range queues[i] {
				if err := p.send(ctx, e.way, e.row); err != nil {
					cancel(err)
				}
			}
		})
	}
	missing, err := p.read(ctx, q, func(e recalled) error {
		select {
		case queues[maphash.String(seed, cmp.Or(e.row.Key.Key, routing.IdentityOf(&e.row)))%uint64(len(queues))] <- e:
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

func (p *resendRun) send(ctx context.Context, t *routing.Topic, row storeapi.Row) error {
	if p.skips(t, row.Key) {
		return nil
	}
	way := &flight{t, []destinations.PauseNames{destinations.PauseNamesOf(t, &row)}}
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
