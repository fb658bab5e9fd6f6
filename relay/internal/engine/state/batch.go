package state

import "github.com/postrider/postrider/relay/internal/engine/routing"

// Sink returns "" for a batch that goes to a broker.
func (b *Batch) Sink() routing.Sink {
	s, _ := b.Outlet.Broker.(routing.Sink)
	return s
}

// SplitTerms is what the loop knows when a batch begins.
type SplitTerms struct {
	Failures     map[string]int // by topic
	EarlierRelay bool
}

// EventSet keeps an event from being twice in one batch. Two rows can be the same event, as they
// are when a table swap gives a buffered row another id.
type EventSet map[eventName]bool

type eventName struct {
	id       [16]byte
	identity string
	topic    *Topic
}

func NameOf(it *Item) eventName { return eventName{it.Row.EventID, it.Row.Identity, it.Queue.Topic} }

// Add reports whether the event is new to the set.
func (s EventSet) Add(it *Item) bool {
	before := len(s)
	s[NameOf(it)] = true
	return len(s) > before
}

// Batch is one call of Broker.Publish.
type Batch struct {
	Outlet     *Outlet
	Items      []*Item
	Began      uint64      // breaker.calls at its start
	Resolution *Resolution // nil if the payloads are those of the rows
	Reserved   int64       // the memory for the resolved payloads
	Split      SplitTerms  // only of a batch that is split

	Dests   []*Destination
	Turns   int    // the events of the key that has the most
	Retries int    // the retry limit if it holds retries ([admit.RetryPace]), and otherwise 0
	Marked  bool   // it holds one event, which gets a crash marker (slowstart.go)
	Probe   bool   // it probes a destination that is down
	Term    uint64 // of the lease
}

func (b *Batch) Closed() bool { return b.Marked || b.Retries > 0 || b.Outlet.PerEvent() }

// Singles returns a batch for each event.
func (b *Batch) Singles() (all []*Batch) {
	for _, it := range b.Items {
		all = append(all, &Batch{Outlet: b.Outlet, Items: []*Item{it}, Resolution: b.Resolution})
	}
	return all
}
