package resend

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// history reads the delivered events that went to one broker, so that they can be sent straight to
// it. That changes no row. A replay would not do, because it queues events behind newer ones.
type history struct {
	group   *Group
	archive storeapi.Archive
	broker  string
	routes  []*routing.Route
	// wants selects topics. Default: all.
	wants func(*routing.Topic) bool

	ways map[string]*routing.Topic // by the stored topic
}

func (k *keeper) history(routes []*routing.Route) *history {
	return &history{group: k.Group, archive: k.archive, broker: k.name, routes: routes, ways: map[string]*routing.Topic{}}
}

// recalled is an event of the history.
type recalled struct {
	row storeapi.Row
	way *routing.Topic
	// branch is the one that it was first sent by, if any.
	branch string
}

const missingResolved = "the history does not have the payloads that a route's query has made"

// repeatTries is how often an event is sent before an error of unknown cause ends the repetition.
const repeatTries = 3

// read calls each with the events in the order of each key, and returns why some are missing.
func (h *history) read(ctx context.Context, q storeapi.RecallQuery, each func(recalled) error) (missing string, err error) {
	q.Topic = func(name string) bool { return h.way(name) != nil }
	var told time.Time
	return h.archive.Recall(ctx, q, func(row storeapi.Row) error {
		if h.group.Loop.IsDrain() && time.Since(told) >= time.Second {
			told = time.Now()
			h.group.Loop.Call(ctx, h.group.events.Resending)
		}
		_, branch := naming.CutBranch(row.Topic)
		t := h.way(row.Topic)
		if t == nil || row.LastError == storeapi.DroppedNote || t.Branch != branch && !t.Route.Rule.Takes(&row) {
			return nil
		}
		if t.Branch != branch { // a refusal holds back the later copies of the key
			row.Topic = naming.CopyTopic(t.Base, t.Branch)
		}
		return each(recalled{row, t, branch})
	})
}

// way returns how the delivered events of a stored topic reach the broker, or nil if they do not.
//
// An event from before its route got branches was sent to one place, so it goes by one branch, the
// first that leads to the broker. The others never had it.
func (h *history) way(name string) *routing.Topic {
	way, known := h.ways[name]
	if !known {
		way = h.findWay(h.group.cfg.Outbox.Topic(name, h.routes))
		h.ways[name] = way
	}
	return way
}

func (h *history) findWay(t *routing.Topic) *routing.Topic {
	if t.Route == nil || h.wants != nil && !h.wants(t) {
		return nil
	}
	for _, way := range append([]*routing.Route{t.Route}, t.Route.BranchRoutes...) {
		if way.Broker == h.broker {
			return t.Via(way)
		}
	}
	return nil
}
