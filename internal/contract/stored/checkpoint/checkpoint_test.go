package checkpoint

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

var start = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

const length = 10 * time.Second

func named(name string) Server { return Server{ID: name + "1", Name: name, Data: name} }

// Relays on changing servers send, check and repeat in any order. A server must be sent every
// event that it lacks, unless a check has confirmed that event a margin later.
func TestRecord_CoversEveryUnconfirmedEvent(t *testing.T) {
	type event struct {
		at        time.Time
		position  int64
		on        []string
		confirmed bool
	}
	for seed := range uint64(40) {
		random, now := rand.New(rand.NewPCG(seed, 1)), start
		servers := []Server{named("a"), named("b"), named("c")}[:1+seed%3]
		var r Record
		var events []*event
		covers := func(e *event) func(Span) bool {
			return func(s Span) bool { return !e.at.Before(s.From) && !e.at.After(s.Until) && e.position >= s.Lowest }
		}
		for range 200 {
			now = now.Add(time.Duration(random.Int64N(int64(length))))
			server := servers[random.IntN(len(servers))]
			switch step := random.IntN(10); {
			case step < 8 || seed%4 == 0: // some histories have no check, so that spans are joined
				e := &event{at: now, position: random.Int64N(100), on: []string{server.ID}}
				r.Admit(server, now, length, e.position)
				events = append(events, e)
			case step == 8:
				r.Confirm(server.ID, now)
				for _, e := range events {
					e.confirmed = e.confirmed || slices.Contains(e.on, server.ID) && now.Sub(e.at) > Margin
				}
			default:
				spans := r.Lacking(server.ID)
				for _, e := range events {
					if slices.ContainsFunc(spans, covers(e)) {
						e.on = append(e.on, server.ID)
					}
				}
				r.Repeated(Repetition{Spans: spans, To: server, Closed: now}, now)
			}
			lacking := r.Lacking(server.ID)
			for _, e := range events {
				if !e.confirmed && !slices.Contains(e.on, server.ID) && !slices.ContainsFunc(lacking, covers(e)) {
					t.Fatalf("seed %d: %s lacks %+v, which is in none of %+v", seed, server.ID, e, lacking)
				}
			}
		}
	}
}

func TestRecord_StaysSmall(t *testing.T) {
	var r Record
	for i := range 10 * maxSpans {
		name := strings.Repeat("x", 100) + "ü" + strconv.Itoa(i)
		now := start.Add(time.Duration(i) * time.Hour)
		r.Repeated(Repetition{Spans: r.Spans, To: named(name), Closed: now, Missing: "gone"}, now)
		r.Admit(named(name), now, length, 0)
	}
	text := r.Encode()
	if len(text) >= 64<<10 || len(r.Spans) != maxSpans || len(r.Lost) != maxGaps || strings.ContainsFunc(text, func(c rune) bool { return c > 127 }) {
		t.Errorf("%d bytes, %d spans, %d gaps", len(text), len(r.Spans), len(r.Lost))
	}
	if again := Decode(text); again.Encode() != text || !again.Spans[0].From.Equal(start) || !again.Lost[0].From.Equal(start) {
		t.Errorf("decoded %+v", again)
	}
}

func TestRepeated_MakesAGapUnlessTheServerHasOnlyRestarted(t *testing.T) {
	for name, test := range map[string]struct {
		to   Server
		lost bool
	}{
		"restarted":               {Server{ID: "2", Name: "a", Data: "a"}, false},
		"promoted at one address": {Server{ID: "2", Name: "a", Data: "b"}, true},
		"perhaps a clone":         {Server{ID: "2", Name: "b", Data: "a"}, true},
	} {
		var r Record
		r.Admit(named("a"), start, length, 0)
		repeat := func() bool { return r.Repeated(Repetition{Spans: r.Lacking("2"), To: test.to, Missing: "gone"}, start) }
		if lost := repeat(); lost != test.lost || len(r.Gaps()) > 0 != test.lost {
			t.Errorf("%s: gaps %+v", name, r.Gaps())
		}
		if r.Acknowledge(); repeat() || len(r.Gaps()) > 0 {
			t.Errorf("%s: an acknowledged gap has come back", name)
		}
	}
}

// Behind a proxy or a socket, two servers can have one name.
func TestRepeated_TakesNoServerForRestartedWithoutItsData(t *testing.T) {
	var r Record
	r.Admit(Server{ID: "1", Name: "a"}, start, length, 0)
	if !r.Repeated(Repetition{Spans: r.Spans, To: Server{ID: "2", Name: "a"}, Missing: "gone"}, start) {
		t.Error("no gap")
	}
}

func TestDecode_ADamagedRecordIsAGap(t *testing.T) {
	if r := Decode(`{"spans":[`); len(r.Gaps()) != 1 {
		t.Errorf("decoded %+v", r)
	}
}
