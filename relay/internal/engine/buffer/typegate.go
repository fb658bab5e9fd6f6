package buffer

import (
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/judge"
)

// TypeGate returns what the circuit of an event's type does with it ([judge.Types]).
func (it *Item) TypeGate() judge.Gate {
	if it.Dest == nil || it.Dest.Outlet.Handler == nil || !it.Dest.Judge.Types.Fails(it.Type()) {
		return judge.Gate{}
	}
	novelty := judge.New
	switch {
	case it.HasFailed():
		novelty = judge.Tried
	case it.IsRetry():
		novelty = judge.Untried
	}
	return it.Dest.Judge.Types.Gate(it.Type(), novelty, time.Now())
}

// awaitType holds an event whose type is down. A row that has a cause of its own keeps it.
func (s *Screen) awaitType(it *Item, gate judge.Gate) storeapi.Mark {
	if !it.HasFailed() { // retries have only a share of the places anyway
		it.Dest.Judge.Types.Holding(it.Type(), time.Now())
	}
	if left, expires := s.TimeLeft(it); expires {
		gate.Hold = min(gate.Hold, left)
	}
	if it.Row.LastError != "" {
		return it.Deferred(gate.Hold, nil)
	}
	return it.Deferred(gate.Hold, fmt.Errorf("not tried, because the type %q keeps failing: %w", it.Type(), gate.Cause))
}
