package handlerstream

import (
	"container/list"
	"fmt"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/handlerretry"
)

const (
	// keepLate is how long an outcome waits for the relay's next try. By then, another relay or an
	// operator has taken the event.
	keepLate = 2 * handlerretry.LongestWait
	// sharedFor is how long a destination leaves places free after another one was last used.
	sharedFor = time.Minute
)

// calls runs at most concurrency calls at once, and one for each event. It is safe for concurrent use.
//
// A call cannot be cancelled. When it times out, it is hung, and keeps its place until it ends. The
// relay's next try of the event joins that call, or takes the outcome that has come meanwhile.
//
// Calls get their places in the order in which they came. While several destinations are in use,
// each leaves an eighth of the places to the others, so that a slow topic does not delay the rest.
type calls struct {
	concurrency int
	out         *writer

	mu      sync.Mutex
	byName  map[string]*call
	queue   list.List      // of the calls that wait for a place
	running int            // the hung ones included
	hung    int            // running calls that have timed out
	timely  map[string]int // the other running calls, by destination

	lastDestination string
	sharedUntil     time.Time
}

type call struct {
	request
	destination string
	tries       int           // that wait for it now
	queued      *list.Element // nil once it has started
	hung        bool

	started, ended chan struct{}
	outcome        *message // nil until it has ended
}

// newCalls adopts the calls that an earlier relay of the application has left running.
func newCalls(concurrency int, inherited []string, out *writer) *calls {
	cs := &calls{concurrency: concurrency, out: out, byName: map[string]*call{}, timely: map[string]int{}}
	for _, name := range inherited {
		c := newCall(request{name: name}, "")
		c.hung = true
		close(c.started)
		cs.byName[name] = c
	}
	cs.running = len(cs.byName)
	cs.hung = cs.running
	return cs
}

func newCall(r request, destination string) *call {
	return &call{request: r, destination: destination, started: make(chan struct{}), ended: make(chan struct{})}
}

// join returns the call for a request, and whether an earlier try has given it up. The caller must
// withdraw from it or leave it.
func (cs *calls) join(r request, destination string) (c *call, hung bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.lastDestination != "" && cs.lastDestination != destination {
		cs.sharedUntil = time.Now().Add(sharedFor)
	}
	cs.lastDestination = destination
	c = cs.byName[r.name]
	if c == nil {
		c = newCall(r, destination)
		c.queued = cs.queue.PushBack(c)
		cs.byName[r.name] = c
		cs.startQueued()
	}
	c.tries++
	return c, c.hung
}

// withdraw ends a try's wait for a place. It reports false if the call has started after all.
func (cs *calls) withdraw(c *call) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c.queued == nil {
		return false
	}
	c.tries--
	if c.tries == 0 {
		cs.queue.Remove(c.queued)
		cs.forget(c)
	}
	return true
}

// leave ends a try's wait for a started call. It returns the outcome, or nil if the call goes on.
func (cs *calls) leave(c *call) *message {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c.tries--
	if c.outcome != nil {
		cs.forget(c)
		return c.outcome
	}
	if !c.hung {
		cs.uncount(c)
		c.hung = true
		cs.hung++
		cs.out.queue([]byte(`{"kind":"timeout","call":"`+c.name+`"}`), nil)
		cs.startQueued()
	}
	return nil
}

// end records an outcome, and frees the place of its call.
func (cs *calls) end(outcome *message) error {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c := cs.byName[outcome.Call]
	isRunning := c != nil && c.queued == nil && c.outcome == nil
	if !isRunning {
		return fmt.Errorf("%w: the outcome of a call that is not running", errBroken)
	}
	c.outcome = outcome
	close(c.ended)
	cs.running--
	cs.uncount(c)
	if outcome.Kind == kindAborted { // it says nothing about the event
		cs.forget(c)
	} else if c.tries == 0 {
		time.AfterFunc(keepLate, func() {
			cs.mu.Lock()
			defer cs.mu.Unlock()
			cs.forget(c)
		})
	}
	cs.startQueued()
	return nil
}

func (cs *calls) allHung() bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.hung >= cs.concurrency
}

// The caller of the remaining methods holds the lock.

func (cs *calls) startQueued() {
	for next := cs.queue.Front(); next != nil && cs.running < cs.concurrency; {
		c := next.Value.(*call)
		next = next.Next()
		if cs.hasItsShare(c.destination) {
			continue
		}
		cs.queue.Remove(c.queued)
		c.queued = nil
		cs.running++
		cs.timely[c.destination]++
		cs.out.queue(c.head, c.body)
		c.head, c.body = nil, nil // a hung call must not keep its payload
		close(c.started)
	}
}

func (cs *calls) hasItsShare(destination string) bool {
	share := max(cs.concurrency-(cs.concurrency+7)/8, 1)
	return cs.timely[destination] >= share && time.Now().Before(cs.sharedUntil)
}

func (cs *calls) uncount(c *call) {
	if c.hung {
		cs.hung--
		return
	}
	cs.timely[c.destination]--
	if cs.timely[c.destination] == 0 {
		delete(cs.timely, c.destination)
	}
}

func (cs *calls) forget(c *call) {
	if cs.byName[c.name] == c {
		delete(cs.byName, c.name)
	}
}
