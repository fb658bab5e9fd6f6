package webhook

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// receivers stand in for the network, so that a test in a bubble goes through hours
// in a moment. What the connection itself does is tested by the suite.
type receivers struct {
	// answer decides about a request. Status 0 is no answer until the call ends, -1 a
	// connection that cannot be made, -2 one that breaks after the request, and -3 one that hangs.
	answer func(*request) int

	mu  sync.Mutex
	log []*request
	// open counts the requests without an answer, and peak is the most there were.
	open, peak int
}

// request is one that came, and what was answered.
type request struct {
	at      time.Time
	url     string
	header  http.Header
	body    []byte
	replies http.Header
	status  int
	takes   time.Duration // until the answer
}

var errRefused = errors.New("connection refused")

// RoundTrip implements [http.RoundTripper].
func (rs *receivers) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodPost { // Check's, which is no event
		return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody}, nil
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	got := &request{at: time.Now(), url: r.URL.String(), header: r.Header, body: body, replies: http.Header{}}
	rs.mu.Lock()
	got.status = rs.answer(got)
	rs.log = append(rs.log, got)
	rs.open++
	rs.peak = max(rs.peak, rs.open)
	rs.mu.Unlock()
	defer func() {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		rs.open--
	}()
	if trace := httptrace.ContextClientTrace(r.Context()); got.status != -1 && got.status != -3 && trace != nil {
		trace.GotConn(httptrace.GotConnInfo{})
		trace.WroteHeaders()
	}
	if !waitFor(r.Context(), got.at.Add(got.takes)) {
		return nil, r.Context().Err()
	}
	switch got.status {
	case 0, -3:
		<-r.Context().Done()
		return nil, r.Context().Err()
	case -1:
		return nil, errRefused
	case -2:
		return nil, io.ErrUnexpectedEOF
	}
	return &http.Response{StatusCode: got.status, Header: got.replies, Body: io.NopCloser(strings.NewReader("an answer"))}, nil
}

// all returns the requests so far that to picks.
func (rs *receivers) all(pick func(*request) bool) []*request {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(rs.log), func(r *request) bool { return !pick(r) })
}

func accepted(r *request) bool { return r.status >= 200 && r.status <= 299 }
func every(*request) bool      { return true }

// world is a database, a relay and receivers.
type world struct {
	t     *testing.T
	db    *memory.Store
	far   *receivers
	relay *relay.Relay
	log   bytes.Buffer // read it after stop
}

// start runs a relay with one route until the returned function is called.
func start(t *testing.T, cfg Config, route relay.Route, answer func(*request) int, change ...func(*relay.Database)) (w *world, stop func()) {
	t.Helper()
	w = &world{t: t, db: memory.New(memory.Config{Name: "db"}), far: &receivers{answer: answer}}
	w.relay, stop = w.join(cfg, route, func(rc *relay.Config) {
		rc.Logger = slog.New(slog.NewTextHandler(&w.log, nil))
		for _, c := range change {
			c(&rc.Databases[0])
		}
	})
	return w, stop
}

// join runs a further relay.
func (w *world) join(cfg Config, route relay.Route, change ...func(*relay.Config)) (r *relay.Relay, stop func()) {
	t := w.t
	t.Helper()
	b, err := New(cfg)
	testutil.Must(t, err)
	b.connections.transport = w.far
	rc := relay.Config{
		Databases: []relay.Database{{Name: "db", Store: w.db.Connect()}},
		Brokers:   map[string]relay.Broker{"default": b},
		Routes:    []relay.Route{route},
	}
	for _, c := range change {
		c(&rc)
	}
	r, err = relay.New(rc)
	testutil.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("run: %v", err)
		}
	})
	t.Cleanup(stop) // a failed test must not leave its bubble waiting
	return r, stop
}

// write commits n events of each of so many keys, in turns.
func (w *world) write(topic string, keys, n int, headers map[string]string) {
	rows := make([]relay.Row, 0, keys*n)
	for i := range keys * n {
		rows = append(rows, relay.Row{
			Key:     relay.Key{Topic: topic, Key: fmt.Sprintf("%s-%d", topic, i%keys)},
			Payload: fmt.Appendf(nil, "%s-%d %d", topic, i%keys, i/keys), Headers: headers,
		})
	}
	w.db.Insert(rows...)
}

// until waits for something to become true, at most for limit.
func (w *world) until(limit time.Duration, what string, is func() bool) {
	w.t.Helper()
	for began := time.Now(); !is(); time.Sleep(250 * time.Millisecond) {
		if time.Since(began) > limit {
			w.t.Fatalf("not within %v: %s", limit, what)
		}
	}
}

func (w *world) drained(limit time.Duration) {
	w.t.Helper()
	w.until(limit, "an empty outbox", func() bool { return len(w.db.Pending()) == 0 })
}

// whole checks that each event was accepted once and in order, and none died or was
// charged with an attempt.
func (w *world) whole(events int) {
	w.t.Helper()
	next := map[string]int{}
	all := w.far.all(accepted)
	for _, r := range all {
		var key string
		var n int
		if _, err := fmt.Sscanf(string(r.body), "%s %d", &key, &n); err != nil || n != next[key] {
			w.t.Fatalf("accepted %q, want number %d of %s", r.body, next[key], key)
		}
		next[key]++
	}
	if len(all) != events {
		w.t.Errorf("%d events accepted, want %d", len(all), events)
	}
	if n := len(w.db.Dead()); n > 0 {
		w.t.Errorf("%d dead letters", n)
	}
	for _, d := range w.db.Delivered() {
		if d.Attempts > 0 {
			w.t.Fatalf("event %s was charged with %d attempts", d.EventID, d.Attempts)
		}
	}
}

const (
	oldSecret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
	newSecret = "whsec_C2FVsBQIhrscChlQIMV+b5sSYspob7oD"
)

// verify does what a receiver does, as Standard Webhooks says, with a tolerance of
// five minutes.
func verify(t *testing.T, r *request, secret string) {
	t.Helper()
	id, timestamp := r.header.Get("webhook-id"), r.header.Get("webhook-timestamp")
	seconds, err := strconv.ParseInt(timestamp, 10, 64)
	if err != nil || time.Since(time.Unix(seconds, 0)).Abs() > 5*time.Minute {
		t.Errorf("timestamp %q at %d", timestamp, time.Now().Unix())
	}
	key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(secret, "whsec_"))
	testutil.Must(t, err)
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(id + "." + timestamp + "." + string(r.body)))
	want := "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	for one := range strings.FieldsSeq(r.header.Get("webhook-signature")) {
		if hmac.Equal([]byte(one), []byte(want)) {
			return
		}
	}
	t.Errorf("no signature of %s in %q", secret, r.header.Get("webhook-signature"))
}
