package durability

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/stored/checkpoint"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// receipts collects the periods that are not on record yet, with times by this process's clock. It is
// safe for concurrent use.
type receipts struct {
	mu      sync.Mutex
	periods map[logOfTopic]checkpoint.Period
}

type logOfTopic struct{ server, log, topic string }

func logOf(p checkpoint.Period) logOfTopic { return logOfTopic{p.Server, p.Log, p.Topic} }

// manyTopics is the number of periods from which further topics share one.
const manyTopics = 64

func (c *receipts) add(periods ...checkpoint.Period) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.periods == nil {
		c.periods = map[logOfTopic]checkpoint.Period{}
	}
	for _, p := range periods {
		if _, known := c.periods[logOf(p)]; !known && len(c.periods) >= manyTopics {
			p.Topic = ""
		}
		if old, known := c.periods[logOf(p)]; known {
			p = p.Merge(old)
		}
		c.periods[logOf(p)] = p
	}
}

// take returns the periods, and forgets them.
func (c *receipts) take() []checkpoint.Period {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer clear(c.periods)
	return slices.Collect(maps.Values(c.periods))
}

func (c *receipts) any() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.periods) > 0
}

func (c *receipts) of(topic string) (found []checkpoint.Period) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.periods {
		if p.Topic == topic {
			found = append(found, p)
		}
	}
	return found
}

// collect returns the context for a batch that begins now, and a flag that its first receipt sets.
func (c *receipts) collect(ctx context.Context, rt *routing.Route, lowest int64, topics ...string) (context.Context, *atomic.Bool) {
	began, hasReceipt := time.Now(), new(atomic.Bool)
	call := brokerapi.CallOf(ctx)
	call.TakeReceipt = func(r brokerapi.Receipt) {
		hasReceipt.Store(true)
		r.Transient = !rt.Address.Static()
		for _, topic := range topics {
			c.add(checkpoint.Period{Receipt: r, Topic: topic, From: began, Until: time.Now(), Lowest: lowest})
		}
	}
	return brokerapi.WithCall(ctx, call), hasReceipt
}

// periodTopic returns the name under which periods have a topic.
func periodTopic(t *routing.Topic) string {
	if t.Branch == "" {
		return t.Written
	}
	return naming.CopyTopic(t.Written, t.Branch)
}
