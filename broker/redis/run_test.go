package redis_test

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func busyKey(stream string, n int) []relay.Event {
	events := make([]relay.Event, n)
	for i := range events {
		events[i] = adaptertest.Event(strconv.Itoa(i), "k", stream, []byte{0, 0xff, byte(i)})
	}
	return events
}

func wantEntries(t *testing.T, s *testenv.RedisServer, stream string, want []relay.Event) {
	t.Helper()
	got := read(t, s.Client(t), stream)
	if len(got) != len(want) {
		t.Fatalf("%d entries, want %d", len(got), len(want))
	}
	for i, e := range want {
		if got[i].ID != e.Headers["ce-id"] || string(got[i].Payload) != string(e.Payload) {
			t.Fatalf("entry %d is %+v", i, got[i])
		}
	}
}

func TestRun_ABusyKeyTakesFewRoundTrips(t *testing.T) {
	t.Parallel()
	s := testenv.StartRedis(t, testenv.RedisConfig{Extra: "user scripts on nopass ~* +xadd +eval\nuser plain on nopass ~* +xadd"})
	for _, user := range []string{"scripts", "plain"} {
		b, events := newBroker(t, redis.Config{URL: "redis://" + user + "@" + s.Addr()}), busyKey(user, 1280)
		testutil.Must(t, errors.Join(b.Publish(t.Context(), events[:640])...))
		testutil.Must(t, errors.Join(b.Publish(t.Context(), events[640:])...))
		wantEntries(t, s, user, events)
	}
	_, evals, _ := strings.Cut(fmt.Sprint(s.Do(t, "INFO", "commandstats")), "cmdstat_eval:")
	if evals, _, _ = strings.Cut(evals, "\r\n"); !strings.HasPrefix(evals, "calls=10,") || !strings.Contains(evals, "rejected_calls=1,") {
		t.Errorf("EVAL: %s; want 10 calls and 1 refusal", evals)
	}
}

func TestRun_WithoutScriptsACallHandsBackWhatDoesNotFit(t *testing.T) {
	t.Parallel()
	s := testenv.StartRedis(t, testenv.RedisConfig{Extra: "user plain on nopass ~* +xadd"})
	proxy := testenv.Proxy(t, s.Addr())
	b := newBroker(t, redis.Config{URL: "redis://plain@" + proxy.Addr()})
	adaptertest.HandsBack(t, b, proxy, "s", func() int { return len(read(t, s.Client(t), "s")) })
}

func TestRun_StopsAtItsFirstFailure(t *testing.T) {
	t.Parallel()
	s := testenv.StartRedis(t, testenv.RedisConfig{})
	b := newBroker(t, redis.Config{URL: s.URL()})
	s.Do(t, "SET", "no stream", "x")
	for stream, spoil := range map[string]func(*relay.Event){
		"reserved header": func(e *relay.Event) { e.Headers["data"] = "x" },
		"another stream":  func(e *relay.Event) { e.Destination = "no stream" },
		"ids run out": func(e *relay.Event) {
			s.Do(t, "XADD", e.Destination, "MAXLEN", "0", "18446744073709551615-18446744073709551612", "a", "b")
		},
	} {
		events := busyKey(stream, 6)
		spoil(&events[3])
		errs := b.Publish(t.Context(), events)
		if errors.Join(errs[:3]...) != nil || errs[3] == nil || errors.Is(errs[3], relay.ErrHeld) || !errors.Is(errs[4], relay.ErrHeld) {
			t.Errorf("%s: %v", stream, errs)
		}
		wantEntries(t, s, stream, events[:3])
	}
}

func TestRun_SendsAloneWhatAScriptCannotHold(t *testing.T) {
	t.Parallel()
	s, events := testenv.StartRedis(t, testenv.RedisConfig{}), busyKey("s", 6)
	for i := range 5000 { // more than Lua's stack takes
		events[2].Headers[strconv.Itoa(i)] = ""
	}
	testutil.Must(t, errors.Join(newBroker(t, redis.Config{URL: s.URL()}).Publish(t.Context(), events)...))
	wantEntries(t, s, "s", events)
}

func TestRun_EndsAtAProxyThatHangsUp(t *testing.T) {
	t.Parallel()
	b := newBroker(t, redis.Config{URL: "redis://" + adaptertest.Serve(t, func(conn net.Conn) {
		defer conn.Close()
		for in := bufio.NewReader(conn); ; {
			switch command, err := readCommand(in); {
			case err != nil, command == "EVAL":
				return
			case command == "HELLO":
				fmt.Fprint(conn, "-ERR unknown command\r\n")
			default:
				fmt.Fprint(conn, "+OK\r\n")
			}
		}
	})})
	if errs := b.Publish(t.Context(), busyKey("s", 3)); errs[0] == nil {
		t.Error("an event without an answer was accepted")
	}
	testutil.Must(t, errors.Join(b.Publish(t.Context(), busyKey("s", 3))...))
}

// ElastiCache Serverless refuses a request with more than 3,999 arguments.
func TestRun_KeepsToTheArgumentsThatHostedServersTake(t *testing.T) {
	t.Parallel()
	var scripts atomic.Int64
	b := newBroker(t, redis.Config{URL: "redis://" + adaptertest.Serve(t, func(conn net.Conn) {
		defer conn.Close()
		for in := bufio.NewReader(conn); ; {
			head, _ := in.Peek(8)
			var arguments int
			_, _ = fmt.Sscanf(string(head), "*%d", &arguments) // readCommand reports a closed connection
			switch command, err := readCommand(in); {
			case err != nil, arguments > 3999:
				return
			case command == "EVAL":
				scripts.Add(1)
				fmt.Fprint(conn, "*2\r\n:1\r\n$3\r\n1-0\r\n")
			case command == "HELLO":
				fmt.Fprint(conn, "-ERR unknown command\r\n")
			default:
				fmt.Fprint(conn, "+OK\r\n")
			}
		}
	})})
	events := busyKey("s", 40)
	for _, e := range events {
		for i := range 500 {
			e.Headers[strconv.Itoa(i)] = ""
		}
	}
	if err := b.Publish(t.Context(), events)[len(events)-1]; err != nil || scripts.Load() == 0 {
		t.Errorf("%v after %d scripts", err, scripts.Load())
	}
}
