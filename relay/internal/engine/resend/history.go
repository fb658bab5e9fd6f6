package resend

import (
	"context"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// History reads the delivered events that went to one broker.
type History struct {
	Archive storeapi.Archive
	Outbox  routing.Outbox
	Routes  []*routing.Route
	Broker  string
	// Wants selects topics. Default: all.
	Wants func(*routing.Topic) bool

	ways map[string]*routing.Topic // by the stored topic
}

// read passes the events to emit in the order of each key, and returns why some are missing.
func (h *History) read(ctx context.Context, q storeapi.RecallQuery, emit func(*Event) error) (missing string, err error) {
	h.ways = map[string]*routing.Topic{}
	q.Topic = func(name string) bool { return h.way(name) != nil }
	return h.Archive.Recall(ctx, q, func(row storeapi.Row) error {
		if e := h.eventOf(row); e != nil {
			return emit(e)
		}
		return nil
	})
}

// eventOf returns nil for a row that did not go to the broker.
func (h *History) eventOf(row storeapi.Row) *Event {
	_, branch := naming.CutBranch(row.Topic)
	way := h.way(row.Topic)
	if way == nil || row.LastError == storeapi.DroppedNote {
		return nil
	}
	if way.Branch != branch {
		if !way.Route.Rule.Takes(&row) {
			return nil
		}
		row.Topic = naming.CopyTopic(way.Base, way.Branch) // a refusal holds back the later copies of the key
	}
	return &Event{Row: row, Way: way, Branch: branch}
}

// way returns how the delivered events of a stored topic reach the broker, or nil if they do not.
//
// An event from before its route got branches was sent to one place, so it goes by one branch, the
// first that leads to the broker. The others never had it.
func (h *History) way(name string) *routing.Topic {
	way, known := h.ways[name]
	if !known {
		way = h.findWay(h.Outbox.Topic(name, h.Routes))
		h.ways[name] = way
	}
	return way
}

func (h *History) findWay(t *routing.Topic) *routing.Topic {
	if t.Route == nil || h.Wants != nil && !h.Wants(t) {
		return nil
	}
	for _, way := range append([]*routing.Route{t.Route}, t.Route.BranchRoutes...) {
		if way.Broker == h.Broker {
			return t.Via(way)
		}
	}
	return nil
}
