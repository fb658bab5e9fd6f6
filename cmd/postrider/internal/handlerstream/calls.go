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
//
// A free place is idle for a round trip through the pipes. So a library may ask for the waiting calls
// ahead, and begin the first of them after each outcome. This side does the same when it reads that
// outcome. The library knows no shares, so it gets calls ahead only while one destination is in use.
type calls struct {
	concurrency int
	sendsAhead  bool
	out         *writer

	mu      sync.Mutex
	byName  map[string]*call
	queue   list.List      // of the calls that wait for a place
	ahead   list.List      // of those that wait in the library, before the queue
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
	sent        bool          // the library has it
	recalled    bool
	hung        bool

	started, ended chan struct{}
	outcome        *message // nil until it has ended
}

// notBegun is the outcome of a call that has got no place.
var notBegun = &message{Kind: kindAborted}

func newCalls(concurrency int, out *writer) *calls {
	return &calls{concurrency: concurrency, out: out, byName: map[string]*call{}, timely: map[string]int{}}
}

// adopt takes a call that an earlier relay of the application has left running. It precedes all other use.
func (cs *calls) adopt(name string) {
	c := newCall(request{name: name}, "")
	c.hung = true
	close(c.started)
	cs.byName[name] = c
	cs.running = len(cs.byName)
	cs.hung = cs.running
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
		for e := cs.ahead.Front(); e != nil; e = e.Next() {
			cs.recall(e.Value.(*call))
		}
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

// withdraw ends a try's wait for a place. It reports false if the call has started after all,
// or if only the library can tell.
func (cs *calls) withdraw(c *call) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c.queued == nil {
		return false
	}
	if c.sent {
		cs.recall(c)
		return false
	}
	c.tries--
	if c.tries == 0 {
		cs.queue.Remove(c.queued)
		cs.forget(c)
	}
	return true
}

// leave ends a try's wait for a sent call. It returns the outcome, or nil if the call goes on.
func (cs *calls) leave(c *call) *message {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c.tries--
	if c.outcome != nil {
		cs.forget(c)
		return c.outcome
	}
	if c.queued != nil { // the library has not answered the recall
		return notBegun
	}
	if !c.hung {
		cs.giveUp(c)
		cs.startQueued()
	}
	return nil
}

// end records an outcome, and frees the place of its call.
func (cs *calls) end(outcome *message) error {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c := cs.byName[outcome.Call]
	if isAhead := c != nil && c.sent && c.queued != nil; isAhead && outcome.Kind == kindAborted {
		cs.abort(c, &cs.ahead)
		return nil
	}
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
	if outcome.Kind == kindRetryLater && outcome.DelaySeconds > 0 {
		cs.abortQueued(c.destination)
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
	for cs.ahead.Len() > 0 && cs.running < cs.concurrency {
		c := cs.ahead.Front().Value.(*call)
		cs.start(c, &cs.ahead)
		if c.tries == 0 {
			cs.giveUp(c)
		}
	}
	for next := cs.queue.Front(); next != nil && cs.running < cs.concurrency; {
		c := next.Value.(*call)
		next = next.Next()
		if !cs.hasItsShare(c.destination) {
			cs.send(c)
			cs.start(c, &cs.queue)
		}
	}
	for cs.queue.Len() > 0 && cs.hasRoomAhead() {
		c := cs.queue.Remove(cs.queue.Front()).(*call)
		c.queued = cs.ahead.PushBack(c)
		cs.send(c)
	}
}

func (cs *calls) hasRoomAhead() bool {
	allBusy := cs.running >= cs.concurrency && cs.hung == 0
	return cs.sendsAhead && allBusy && cs.ahead.Len() < cs.concurrency && !time.Now().Before(cs.sharedUntil)
}

func (cs *calls) send(c *call) {
	cs.out.queue(c.head, c.body)
	c.sent = true
	c.head, c.body = nil, nil // a hung call must not keep its payload
}

func (cs *calls) start(c *call, from *list.List) {
	from.Remove(c.queued)
	c.queued = nil
	cs.running++
	cs.timely[c.destination]++
	close(c.started)
}

func (cs *calls) giveUp(c *call) {
	cs.uncount(c)
	c.hung = true
	cs.hung++
	cs.out.queue([]byte(`{"kind":"timeout","call":"`+c.name+`"}`), nil)
}

// recall asks the library to abort a call unless it has begun.
func (cs *calls) recall(c *call) {
	if !c.recalled {
		c.recalled = true
		cs.out.queue([]byte(`{"kind":"recall","call":"`+c.name+`"}`), nil)
	}
}

func (cs *calls) abort(c *call, from *list.List) {
	from.Remove(c.queued)
	cs.forget(c)
	c.queued, c.outcome = nil, notBegun
	close(c.started)
	close(c.ended)
}

// abortQueued returns a destination's waiting events to the relay, which decides whom a delay concerns.
func (cs *calls) abortQueued(destination string) {
	for next := cs.queue.Front(); next != nil; {
		c := next.Value.(*call)
		next = next.Next()
		if c.destination == destination {
			cs.abort(c, &cs.queue)
		}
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
