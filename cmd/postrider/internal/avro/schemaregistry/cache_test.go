package schemaregistry

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/avro/avrojson"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

// script is a registry without a network, for tests in virtual time.
type script struct {
	mu       sync.Mutex
	reply    reply
	requests int
}

type reply struct {
	id    int
	text  string
	err   error
	delay time.Duration
}

var errDown = errors.New("down")

// set changes the reply and lets time pass.
func (s *script) set(r reply, passed time.Duration) {
	s.mu.Lock()
	s.reply = r
	s.mu.Unlock()
	time.Sleep(passed)
}

func (s *script) fetch(_ context.Context, name schemaName) (*schema, error) {
	if name.version == history { // the earlier versions are deleted
		return &schema{}, nil
	}
	s.mu.Lock()
	r := s.reply
	s.requests++
	s.mu.Unlock()
	if time.Sleep(r.delay); r.err != nil {
		return nil, r.err
	}
	parsed, err := avrojson.Parse(r.text)
	return &schema{Schema: parsed, id: r.id, version: r.id}, err
}

func settingsFor(registry config.Registry) config.Avro {
	return config.Avro{Registry: registry, Subject: "{destination}-value", Refresh: config.Duration(time.Minute)}
}

func eventOf(payload string) relay.Event {
	return relay.Event{Destination: "orders:3", Topic: "order", Type: "Placed", Payload: []byte(payload)}
}

func encodes(t *testing.T, s relay.Serializer, payload, want string) {
	t.Helper()
	if e, err := s.Serialize(t.Context(), eventOf(payload)); err != nil || string(e.Payload) != "\x00\x00\x00\x00"+want {
		t.Errorf("%s: got %q, %v, want %q", payload, e.Payload, err, want)
	}
}

func refuses(t *testing.T, s relay.Serializer, payload string, class func(error) bool, want string) {
	t.Helper()
	if _, err := s.Serialize(t.Context(), eventOf(payload)); !class(err) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secret) {
		t.Errorf("%s: got %v, want %s in its class", payload, err, want)
	}
}

func TestSerializer_FollowsTheLatestVersionThroughOutages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := &script{reply: reply{err: errNotFound}}
		s := serializer{cache: newCache(registry.fetch), settings: settingsFor(config.Registry{})}
		for range 100 {
			refuses(t, s, "1", relay.IsUnavailable, `subject "orders-value": not registered`)
		}
		registry.set(reply{id: 1, text: `"int"`}, retryInterval)
		encodes(t, s, "1", "\x01\x02")
		registry.set(reply{id: 2, text: `"long"`, delay: 3 * time.Second}, retryInterval)
		if encodes(t, s, "1", "\x01\x02"); registry.requests != 2 {
			t.Errorf("%d requests, want 2", registry.requests)
		}
		encodes(t, s, "2147483648", "\x02\x80\x80\x80\x80\x10")
		refuses(t, s, "true", relay.IsRejected, `version 2 of subject "orders-value": expected long`)
		refuses(t, s, "<xml>", relay.IsPermanent, "not JSON")

		registry.set(reply{err: errDown, delay: requestTimeout}, time.Hour)
		began := time.Now()
		for range 100 {
			encodes(t, s, "1", "\x02\x02")
		}
		if waited := time.Since(began); waited > briefWait {
			t.Errorf("a silent registry delayed the events by %v", waited)
		}
		refuses(t, s, "true", relay.IsUnavailable, "a newer version cannot be looked up")

		registry.set(reply{id: 3, text: `"long"`}, time.Minute)
		encodes(t, s, "1", "\x03\x02")
		registry.set(reply{err: errNotFound}, time.Minute)
		refuses(t, s, "1", relay.IsUnavailable, "not registered")
	})
}

func TestDeserializer_BlamesAValueOnlyAfterDefiniteAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := &script{}
		d := Deserializer{newCache(registry.fetch)}
		for i, step := range []struct {
			reply  reply
			outage bool
			want   string
		}{
			{reply{err: errDown}, true, ""},
			{reply{err: errDown}, true, ""},
			{reply{err: errNotFound}, true, ""},
			{reply{err: errNotFound}, false, ""},
			{reply{err: errUnusable}, false, ""},
			{reply{id: 7, text: `"int"`}, false, "1"},
			{reply{err: errDown}, false, "1"},
		} {
			registry.set(step.reply, 10*unknownIDGrace)
			text, err := d.Deserialize(t.Context(), "orders", "", []byte{0, 0, 0, 0, 7, 2})
			if string(text) != step.want || relay.IsUnavailable(err) != step.outage || (err == nil) != (step.want != "") {
				t.Errorf("step %d: got %q, %v", i, text, err)
			}
		}
		for value, damaged := range map[string]bool{"": false, "{}": false, "\x00": true, "\x00\x00\x00\x00\x07": true, "\x00\x00\x00\x00\x00\x00\x00\x00\x07\x02": true} {
			if text, err := d.Deserialize(t.Context(), "orders", "", []byte(value)); text != nil || relay.IsUnavailable(err) || (err != nil) != damaged {
				t.Errorf("%q: got %q, %v", value, text, err)
			}
		}
	})
}

func TestCache_IsBounded(t *testing.T) {
	c := newCache((&script{reply: reply{err: errNotFound}}).fetch)
	for id := range 10 * maxSchemas {
		c.get(t.Context(), schemaName{id: id}, forever, requestTimeout)
	}
	if len(c.entries) != maxSchemas {
		t.Errorf("%d entries", len(c.entries))
	}
}
