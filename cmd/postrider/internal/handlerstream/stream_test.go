package handlerstream

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/broker/webhook"
	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/receive/calls"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

const timeout = 10 * time.Second

// application plays a library.
type application struct {
	t       *testing.T
	stream  *Stream
	toRelay *io.PipeWriter
	writes  chan []byte // the relay's, which block until the application reads
	stopped chan struct{}
	deaf    atomic.Bool // the relay's writes fail
	notices []string    // the kind and the call of each frame that was no event
}

func start(t *testing.T, concurrency int, running ...string) *application {
	return startWith(t, message{Kind: kindStart, Concurrency: concurrency, Running: running})
}

func startWith(t *testing.T, first message) *application {
	in, out := io.Pipe()
	a := &application{t: t, toRelay: out, writes: make(chan []byte), stopped: make(chan struct{})}
	go a.send(first)
	var err error
	a.stream, err = Open(in, a)
	testutil.Must(t, err)
	go a.stream.Run(func() { close(a.stopped) })
	t.Cleanup(func() {
		testutil.Must(t, out.Close())
		a.calls()
	})
	return a
}

func (a *application) Write(frames []byte) (int, error) {
	if a.deaf.Load() {
		return 0, io.ErrClosedPipe
	}
	a.writes <- append([]byte{}, frames...)
	return len(frames), nil
}

// send writes all frames at once.
func (a *application) send(heads ...message) {
	var frames []byte
	for _, m := range heads {
		head, _ := json.Marshal(m) // it has only plain fields
		frames = appendFrame(frames, head, nil)
	}
	if _, err := a.toRelay.Write(frames); err != nil {
		a.t.Error(err)
	}
}

// calls returns the names of the calls that have begun since the last look.
func (a *application) calls() (names []string) {
	for {
		synctest.Wait()
		select {
		case frames := <-a.writes:
			for len(frames) > 0 {
				var m message
				bodyAt := sizesBytes + binary.BigEndian.Uint32(frames)
				testutil.Must(a.t, json.Unmarshal(frames[sizesBytes:bodyAt], &m))
				if m.Kind == "event" {
					names = append(names, m.Call)
				} else {
					a.notices = append(a.notices, m.Kind+" "+m.Call)
				}
				frames = frames[bodyAt+binary.BigEndian.Uint32(frames[4:]):]
			}
		default:
			return names
		}
	}
}

func (a *application) expectCalls(n int) []string {
	a.t.Helper()
	names := a.calls()
	if len(names) != n {
		a.t.Fatalf("%d calls began, want %d", len(names), n)
	}
	return names
}

// publish gives a try as much time as the engine does.
func (a *application) publish(e relay.Event) <-chan error {
	result := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(brokerapi.WithCall(a.t.Context(), brokerapi.Call{RequestTimeout: timeout}), timeout*3/2)
		defer cancel()
		result <- a.stream.Publish(ctx, []relay.Event{e})[0]
	}()
	synctest.Wait()
	return result
}

func event(topic string, id int) relay.Event {
	return relay.Event{
		Topic: topic, Destination: topic, Payload: []byte(`{"name": "Lovelace"}`),
		Headers: map[string]string{"ce-specversion": "1.0", "ce-id": strconv.Itoa(id)},
	}
}

func expect(t *testing.T, result <-chan error, want error) {
	t.Helper()
	if err := <-result; !errors.Is(err, want) {
		t.Fatalf("the result is %v, want %v", err, want)
	}
}

func TestOutcomes(t *testing.T) {
	waits := func(d time.Duration) func(error) bool {
		return func(err error) bool { return relay.IsUnavailable(err) && relay.RetryDelay(err) == d }
	}
	for _, c := range []struct {
		outcome message
		is      func(error) bool
		text    string
	}{
		{message{Kind: kindFailed, Class: "KeyError"}, relay.IsRejected, "the handler raised KeyError"},
		{message{Kind: kindFailed, Cause: "no queue for lovelace"}, relay.IsRejected, `topic "a": no queue for ***`},
		{message{Kind: kindNeverRetry, Class: strings.Repeat("x", 10*maxClassBytes)}, relay.IsPermanent, "x…"},
		{message{Kind: kindRetryLater, Class: "OSError", DelaySeconds: -1}, waits(0), "OSError"},
		{message{Kind: kindRetryLater, DelaySeconds: 1.5}, waits(2 * time.Second), "an error"},
		{message{Kind: kindRetryLater, DelaySeconds: 1e300}, waits(time.Hour), "an error"},
		{message{Kind: kindRetryLater, Class: "QueryCanceled", Timeout: true}, waits(0), "QueryCanceled"},
		{message{Kind: kindUnforwarded}, waits(0), "does not forward"},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := start(t, 1)
			result := a.publish(event("a", 1))
			c.outcome.Call = a.expectCalls(1)[0]
			a.send(c.outcome)
			if err := <-result; !c.is(err) || !strings.Contains(err.Error(), c.text) {
				t.Errorf("%s: %v, want %q", c.outcome.Kind, err, c.text)
			}
		})
	}
}

func TestATimeout_SaysWhatToDo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := <-start(t, 1).publish(event("a", 1))
		if hint := relay.HintOf(err); !strings.Contains(hint, "raise the relay's timeout") {
			t.Errorf("%v has the hint %q", err, hint)
		}
	})
}

func TestALateOutcome_ServesOneRepeatOfItsEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, e := start(t, 8), event("a", 1)
		expect(t, a.publish(e), context.DeadlineExceeded) // although the application reads nothing
		expect(t, a.publish(e), context.DeadlineExceeded)
		a.send(message{Kind: kindDelivered, Call: a.expectCalls(1)[0]})
		replay, branch := event("a", 1), event("a", 1)
		replay.Headers["ce-generation"], branch.Branch = "1", "mail"
		for _, other := range []relay.Event{replay, branch, event("b", 1)} {
			a.publish(other)
			a.expectCalls(1)
		}
		expect(t, a.publish(e), nil)
		a.expectCalls(0)
		a.publish(e)
		a.expectCalls(1)
	})
}

func TestALateOutcome_IsForgottenIfOldOrAborted(t *testing.T) {
	for kind, wait := range map[string]time.Duration{kindDelivered: calls.KeepLate + time.Second, kindAborted: time.Second} {
		synctest.Test(t, func(t *testing.T) {
			a := start(t, 1)
			expect(t, a.publish(event("a", 1)), context.DeadlineExceeded)
			a.send(message{Kind: kind, Call: a.expectCalls(1)[0]})
			time.Sleep(wait)
			a.publish(event("a", 1))
			a.expectCalls(1)
		})
	}
}

func TestAHungCall_KeepsItsPlaceAlsoInTheNextRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := start(t, 1)
		result := first.publish(event("a", 1))
		expect(t, first.publish(event("a", 2)), relay.ErrNotSent)
		expect(t, result, context.DeadlineExceeded)
		hung := first.expectCalls(1)[0]
		for _, a := range []*application{first, start(t, 1, hung)} {
			expect(t, a.publish(event("a", 1)), errHung)
			expect(t, a.publish(event("a", 2)), errHung)
			joined := a.publish(event("a", 1))
			a.publish(event("a", 2))
			a.expectCalls(0)
			a.send(message{Kind: kindDelivered, Call: hung})
			expect(t, joined, nil)
			a.expectCalls(1)
		}
	})
}

func TestASlowTopic_LeavesAPlaceHoweverQuietOthersAre(t *testing.T) {
	for quiet, places := range map[time.Duration]int{time.Second: 7, time.Hour: 7} {
		synctest.Test(t, func(t *testing.T) {
			a := start(t, 8)
			for _, topic := range []string{"quick", "slow"} {
				a.publish(event(topic, -1))
				a.send(message{Kind: kindDelivered, Call: a.expectCalls(1)[0]})
			}
			time.Sleep(quiet)
			for id := range 80 {
				a.publish(event("slow", id))
			}
			a.expectCalls(places)
			a.publish(event("quick", 1))
			a.expectCalls(8 - places)
		})
	}
}

func TestJobs_HaveTheirOwnPlacesOnlyIfAsked(t *testing.T) {
	for _, places := range []int{0, 3} {
		synctest.Test(t, func(t *testing.T) {
			first := message{Kind: kindStart, Concurrency: 2, JobConcurrency: places}
			fill := func(a *application) {
				for id := range 30 {
					e := event(strconv.Itoa(id), id) // one topic would not get the last place
					switch id {
					case 10, 11:
						e.Headers["ce-type"] = "bullmq.job"
					case 20, 21:
						e.ContentType = "application/vnd.celery.signature+json"
					}
					a.publish(e)
				}
			}
			a := startWith(t, first)
			fill(a)
			first.Running = a.expectCalls(2 + places)
			next := startWith(t, first)
			fill(next)
			next.expectCalls(0)
			next.send(message{Kind: kindDelivered, Call: first.Running[1+places]})
			next.expectCalls(1)
		})
	}
}

func TestJobs_GiveTheirPlacesOnlyToTheirOwnDestination(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startWith(t, message{Kind: kindStart, Concurrency: 4, JobConcurrency: 32})
		job, other := event("jobs", 1), event("orders", 2)
		job.Headers["ce-type"] = "bullmq.job"
		a.publish(job)
		a.publish(other)
		a.expectCalls(2)
		if jobs, others := a.stream.Places("jobs"), a.stream.Places("orders"); jobs != 32 || others != 4 {
			t.Errorf("jobs have %d places, and other events %d", jobs, others)
		}
	})
}

func TestADelay_ReturnsTheWaitingEventsOfItsTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := start(t, 1)
		a.publish(event("a", 1))
		same, other := a.publish(event("a", 2)), a.publish(event("b", 3))
		a.send(message{Kind: kindRetryLater, DelaySeconds: 5, Call: a.expectCalls(1)[0]})
		a.send(message{Kind: kindDelivered, Call: a.expectCalls(1)[0]})
		expect(t, same, relay.ErrNotSent)
		expect(t, other, nil)
	})
}

func TestACallThatIsSentAhead(t *testing.T) {
	type scene struct {
		*application
		running, ahead string
		result         <-chan error // of the call ahead
	}
	told := func(s scene, kind string) {
		s.t.Helper()
		if s.expectCalls(0); !slices.Contains(s.notices, kind+" "+s.ahead) {
			s.t.Fatalf("no %s among %q", kind, s.notices)
		}
	}
	for name, play := range map[string]func(scene){
		"has a whole timeout from its start": func(s scene) {
			time.Sleep(timeout / 3)
			s.send(message{Kind: kindDelivered, Call: s.running})
			time.Sleep(timeout - time.Second)
			s.send(message{Kind: kindDelivered, Call: s.ahead})
			expect(s.t, s.result, nil)
		},
		"is recalled for another topic, and frees no place": func(s scene) {
			s.publish(event("b", 3))
			told(s, "recall")
			s.send(message{Kind: kindAborted, Call: s.ahead})
			expect(s.t, s.result, relay.ErrNotSent)
			s.expectCalls(0)
		},
		"is awaited if it has begun before its recall": func(s scene) {
			time.Sleep(timeout / 2)
			told(s, "recall")
			s.send(message{Kind: kindDelivered, Call: s.running}, message{Kind: kindDelivered, Call: s.ahead})
			expect(s.t, s.result, nil)
		},
		"is hung if it begins after its try": func(s scene) {
			expect(s.t, s.result, relay.ErrNotSent)
			s.send(message{Kind: kindDelivered, Call: s.running})
			told(s, "timeout")
			expect(s.t, s.publish(event("a", 3)), errHung)
			s.expectCalls(0)
		},
		"is not blamed for a crash": func(s scene) {
			testutil.Must(s.t, s.toRelay.Close())
			expect(s.t, s.result, relay.ErrNotSent)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := startWith(t, message{Kind: kindStart, Concurrency: 1, Ahead: true})
				a.publish(event("a", 1))
				result := a.publish(event("a", 2))
				names := a.expectCalls(2)
				play(scene{a, names[0], names[1], result})
			})
		})
	}
}

func TestAStop_StillReadsOutcomesUntilTheApplicationEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := start(t, 2)
		answered, open := a.publish(event("a", 1)), a.publish(event("b", 2))
		a.send(message{Kind: kindStop})
		<-a.stopped
		a.send(message{Kind: kindDelivered, Call: a.expectCalls(2)[0]})
		testutil.Must(t, a.toRelay.Close())
		expect(t, answered, nil)
		expect(t, open, errEnded)
		testutil.Must(t, a.stream.Err())
	})
}

func TestABrokenFrame_EndsTheStreamAndAcknowledgesNothing(t *testing.T) {
	for _, broken := range []message{{Kind: "other"}, {Kind: kindDelivered, Call: "unknown"}, {Kind: kindStart, Concurrency: 1}} {
		synctest.Test(t, func(t *testing.T) {
			a := start(t, 2)
			result := a.publish(event("a", 1))
			a.send(broken, message{Kind: kindDelivered, Call: a.expectCalls(1)[0]})
			for _, err := range []error{<-result, <-a.publish(event("a", 2))} {
				if !errors.Is(err, errBroken) || !relay.IsUnavailable(err) || a.stream.Err() == nil {
					t.Errorf("after %+v: %v", broken, err)
				}
			}
			a.expectCalls(0)
		})
	}
}

func TestAnEventThatNoFrameCanHold_FailsAlone(t *testing.T) {
	raw, twice, huge := event("a", 1), event("a", 2), event("a", 3)
	raw.Headers = nil
	twice.Headers["Tenant"], twice.Headers["tenant"] = "a", "b"
	huge.Headers["note"] = strings.Repeat("x", maxHeadBytes)
	for i, e := range []relay.Event{raw, twice, huge} {
		if _, err := newRequest(&e, brokerapi.Attempt{}); !relay.IsRejected(err) && !relay.IsPermanent(err) {
			t.Errorf("event %d: %v", i, err)
		}
	}
}

// A stored pause names a destination, and must hold for an old and a new instance.
func TestDestinations_AreThoseOfEarlierLibraries(t *testing.T) {
	earlier, err := webhook.New(webhook.Config{URL: "http://127.0.0.1/{destination}"})
	testutil.Must(t, err)
	var s Stream
	const topic = "a/é#;queue="
	for _, queue := range []string{"", "#mail", ";queue=mail"} {
		e := relay.Event{Topic: topic, Destination: s.EscapeToken(topic) + queue}
		if s.Destination(e) != earlier.Destination(e) || topicOf(e.Destination) != topic {
			t.Errorf("%q is the destination %q and the topic %q", queue, s.Destination(e), topicOf(e.Destination))
		}
	}
}

func TestAFailedWrite_AcknowledgesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := start(t, 8)
		earlier := a.publish(event("a", 1))
		call := a.expectCalls(1)[0]
		a.deaf.Store(true)
		// The broker "stdout:" takes a write that returns no error for a delivery.
		if n, err := a.stream.Output().Write([]byte("an event")); n != 0 || !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("wrote %d bytes (error: %v)", n, err)
		}
		var unsent []<-chan error
		for id := range 3 {
			unsent = append(unsent, a.publish(event("b", id)))
		}
		a.send(message{Kind: kindDelivered, Call: call})
		expect(t, earlier, nil)
		testutil.Must(t, a.toRelay.Close())
		for _, result := range unsent {
			expect(t, result, errEnded)
		}
	})
}
