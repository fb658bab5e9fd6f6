//go:build linux

package chaos

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// receiver is a webhook behind a proxy, which records what it accepts.
type receiver struct {
	*testenv.FaultProxy
	// temporary says that its branch was not there for the whole round.
	temporary bool

	mu       sync.Mutex
	messages []message
}

func newReceiver(t *testing.T) *receiver {
	r := &receiver{}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		if request.Method != http.MethodPost { // the check at the start
			return
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		h := request.Header
		r.messages = append(r.messages, message{
			seq: uint64(len(r.messages) + 1), at: time.Now(), id: h.Get("ce-id"), name: h.Get("webhook-id"),
			topic: strings.TrimPrefix(request.URL.Path, "/"), key: h.Get("ce-subject"), relay: h.Get("relay"),
		})
	}))
	t.Cleanup(server.Close)
	r.FaultProxy = testenv.Proxy(t, server.Listener.Addr().String())
	return r
}

func (r *receiver) url() string { return "http://" + r.Addr() + "/{destination}" }

func (r *receiver) read() []message {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.messages)
}

// check wants exactly the committed events, in order and under their own ids.
func (r *receiver) check(o *offences, facts map[string]fact) {
	messages, seen := r.read(), map[string]bool{}
	for _, m := range messages {
		if f, ok := facts[m.id]; !ok || f.topic != m.topic || f.key != m.key || m.name != m.id {
			o.add("invented or changed at the webhook", "%v with the webhook-id %s, written as %+v", m, m.name, f)
		}
		seen[m.id] = true
	}
	for id, f := range facts {
		if !seen[id] && !r.temporary {
			o.add("lost at the webhook", "event %s, topic %s, key %q, version %d", id, f.topic, f.key, f.version)
		}
	}
	inOrder(o, messages, facts)
}

// eachStore runs a round with branches on each database server.
func eachStore(t *testing.T, p plan, round func(*stage)) {
	p.branches = true
	maria, mongo := p, p
	maria.maria, mongo.mongoMembers = true, 1
	for name, p := range map[string]plan{"PostgreSQL": p, "MariaDB": maria, "MongoDB": mongo} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			round(newStage(t, p))
		})
	}
}

// goesOn returns when one side has n events more than were committed so far.
func (s *stage) goesOn(side string, read func() []message, n int) {
	s.Helper()
	goal := s.goal(n)
	s.until(side+" gets new events", func() bool { return distinct(read()).events >= goal })
}

func TestBranches_EachSideIsDownInTurn(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachStore(t, plan{relays: 3, writers: 3, lead: 1000}, func(s *stage) {
		s.startRelays()
		stop := s.write(s.plan.writers)
		s.flow(200)
		s.broken = true
		for _, side := range []struct {
			down, other  string
			strike, heal func()
			readOther    func() []message
		}{
			{"the webhook", "the stream", s.hook.Refuse, s.hook.Resume, s.follow},
			{"the stream", "the webhook", s.nats.Kill, s.nats.Start, s.hook.read},
		} {
			s.note("%s is down", side.down)
			side.strike()
			s.goesOn(side.other, side.readOther, 200)
			restart := killRelay(s)
			s.goesOn(side.other, side.readOther, 200)
			restart()
			s.note("%s is back", side.down)
			side.heal()
			killRelay(s)() // while copies wait
			s.flow(200)
		}
		s.finish(stop)
	})
}
