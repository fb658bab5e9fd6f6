package consume

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

const uuid = "0190c8e2-0000-7000-8000-00000000000a"

func plain(payload, position string, headers ...string) consumer.Delivery {
	d := consumer.Delivery{Topic: "orders", Position: position, Message: wire.Message{Payload: []byte(payload), Headers: map[string]string{}}}
	for pair := range slices.Chunk(headers, 2) {
		d.Headers[pair[0]] = pair[1]
	}
	return d
}

func TestEachFormatKeepsItsID(t *testing.T) {
	for _, format := range []string{wire.CloudEvents, wire.Structured, wire.Raw, wire.Debezium, wire.Watermill} {
		encoder, err := wire.New(format, "")
		testutil.Must(t, err)
		d := consumer.Delivery{Topic: "orders", Key: "k", Position: "1"}
		d.Message, err = encoder.Encode(&wire.Event{Identity: uuid, Topic: "orders", Key: "k", ContentType: "application/json", Payload: []byte("17")})
		testutil.Must(t, err)
		if format == wire.Raw {
			d.ID = uuid
		}
		if e := (Decoder{}).decode(d); e.Headers[headerID] != uuid || (e.ID == uuid) == (format == wire.Debezium) || e.Key != "k" || e.Headers[headerKey] != "k" || string(e.Payload) != "17" || e.ContentType != "application/json" {
			t.Errorf("%s: %+v", format, e)
		}
	}
}

func TestDifferentMessagesHaveDifferentIDs(t *testing.T) {
	recreated, elsewhere, named := plain("a", "1"), plain("a", "1"), plain("a", "")
	recreated.Time, elsewhere.Topic, named.ID = time.Unix(1, 0), "refunds", "m1"
	keyed := func(d consumer.Delivery) consumer.Delivery { d.Key = uuid; return d }
	addressed := func(d consumer.Delivery) consumer.Delivery { d.Topic += "." + uuid; return d }
	queued := func(d consumer.Delivery) consumer.Delivery { d.ID = uuid; return d }
	seen := map[string]bool{}
	for i, d := range []consumer.Delivery{
		plain("a", "1"), plain("a", "2"), plain("b", "1"), recreated, elsewhere, named, plain("a", ""), plain("a", ""),
		plain("a", "3", "id", "17"), plain("b", "4", "id", "17"), plain("", "5", "id", "17", "state", "on"), plain("", "6", "id", "17", "state", "off"),
		plain("a", "7", "id", "\x00"),
		plain("on", "8", "id", uuid), plain("off", "9", "id", uuid), queued(plain("on", "")), queued(plain("off", "")),
		plain("{}", "10", "id", uuid, "type", "locked"), plain("{}", "11", "id", uuid, "type", "unlocked"),
		keyed(plain("on", "12", "id", uuid)), keyed(plain("on", "13", "id", uuid)),
		addressed(plain("on", "14", "id", uuid)), addressed(plain("on", "15", "id", uuid)),
	} {
		e, err := Decoder{}.normalize(d)
		id := restore(relay.Event{Headers: e.Headers}).Identity
		if stable := (Decoder{}).decode(d).ID == e.ID; err != nil || seen[id] || stable != (d.Position+d.ID != "") {
			t.Errorf("message %d: id %q, stable %t, %v", i, id, stable, err)
		}
		seen[id] = true
	}
}

func TestARepeatIsADuplicateAndAReplayIsNot(t *testing.T) {
	for _, name := range []string{"id", "_watermill_message_uuid"} {
		for _, id := range []string{uuid, "17"} {
			first := Decoder{}.decode(plain("a", "1", name, id, "traceparent", "1", "__debezium.context.runId", "1"))
			repeat := Decoder{}.decode(plain("a", "2", name, id, "traceparent", "2", "__debezium.context.runId", "2", "x-delivery-count", "1"))
			replay := Decoder{}.decode(plain("a", "3", name, id, wire.GenerationHeader, "2"))
			sent := restore(relay.Event{Headers: replay.Headers})
			if _, recorded := ParseInboxID(replay.ID); repeat.ID != first.ID || replay.ID == first.ID || recorded != id || sent.Identity != first.ID || sent.Generation != 2 {
				t.Errorf("%s: claimed as %q, %q and %q, and replayed as %+v", name, first.ID, repeat.ID, replay.ID, sent)
			}
		}
	}
	keyless := plain("a", "1", "id", uuid) // SQS needs a group, so a relay gives it the id
	keyless.Key, keyless.ID = uuid, uuid
	for dec, d := range map[Decoder]consumer.Delivery{{}: keyless, {ID: "header:id"}: plain("a", "1", "id", `"`+uuid+`"`)} {
		if got := dec.decode(d).ID; got != uuid {
			t.Errorf("%+v: id %q", dec, got)
		}
	}
}

func TestAPlainMessageMayHaveHeadersNamedLikeAttributes(t *testing.T) {
	e, err := Decoder{}.normalize(plain("a", "1", "ce-type", "placed", "Ce-Subject", "b"))
	if err != nil || e.Headers[headerPacked] != "Ce-Subject=b&ce-type=placed" {
		t.Errorf("headers %v, %v", e.Headers, err)
	}
}

// Inboxes hold these ids, so a change would apply redeliveries twice.
func TestDerivedIDsNeverChange(t *testing.T) {
	for want, d := range map[string]consumer.Delivery{"a7410b4e-cc15-8c7f-b0e6-0a1dc39f7369 substitute id": plain("a", "1"), "orders#digest-98db5c08a6a8e5c5bcacf16ec1db7c0b 17": plain("a", "1", "id", "17")} {
		if got := (Decoder{}).decode(d).ID; got != want {
			t.Errorf("id %q, want %q", got, want)
		}
	}
}

func TestSettingsSelectTheIDKeyAndType(t *testing.T) {
	d := plain(`{"n": 9007199254740993, "order": {"id": "o1"}}`, "1", "id", "17", "Kind", "placed")
	if e := (Decoder{ID: "json:n", Key: "json:order.id", Type: "header:kind"}).decode(d); e.ID != "orders 9007199254740993 substitute id" || e.Key != "o1" || e.Type != "placed" {
		t.Errorf("%+v", e)
	}
	for dec, want := range map[Decoder]string{{}: "", {KeylessSource: true}: "orders", {KeylessSource: true, Key: "none"}: ""} {
		if got := dec.decode(d).Key; got != want {
			t.Errorf("%+v: key %q, want %q", dec, got, want)
		}
	}
	if _, err := (Decoder{Key: "json:order"}).normalize(d); err == nil || !strings.Contains(err.Error(), "key_from") {
		t.Errorf("an object as the key: %v", err)
	}
}

func rowsOf(dec Decoder, d consumer.Delivery, maxStored int) (events []relay.Event) {
	for _, row := range new(Config).rows(&message{Delivery: d, event: dec.decode(d)}, 0, maxStored) {
		events = append(events, relay.Event{Identity: row.ID.String(), Key: row.Key, Headers: row.Headers, Payload: row.Payload})
	}
	return events
}

func FuzzARetriedMessageIsDecodedAsOnArrival(f *testing.F) {
	f.Add(`{"a":{"b":1}}`, "k", "v")
	f.Add("\xff", "\x00%41", "\xfe %")
	f.Fuzz(func(t *testing.T, payload, key, value string) {
		d, dec := plain(payload, "0/1", "note", value), Decoder{Type: "json:a.b"}
		d.Key, d.Time = key, time.Unix(17, 5000)
		want, wantErr := dec.normalize(d)
		row := refuse(d, "", "", "cause")
		got, err := dec.reconsider(relay.Event{Headers: row.Headers, Payload: row.Payload})
		if wantErr == nil && row.Headers[headerOrigin] != "" && (err != nil || !maps.Equal(got.Headers, want.Headers) || !bytes.Equal(got.Payload, want.Payload)) {
			t.Errorf("%+v, %v, want %+v", got, err, want)
		}
	})
}

func TestOnlyAWholeMessageIsRetried(t *testing.T) {
	older := relay.Event{Headers: map[string]string{headerTopic: "orders", headerContentType: "", headerPosition: "1"}, Payload: []byte("abcd")}
	older.Identity = fingerprint(older.Headers, older.Payload)
	older.Headers[headerRefused] = "not a CloudEvent"
	if got, err := (Decoder{}).reconsider(older); err != nil || string(got.Payload) != "abcd" {
		t.Errorf("an older version's dead letter: %+v, %v", got, err)
	}
	older.Payload = older.Payload[:2]
	for i, part := range append(rowsOf(Decoder{ID: "json:id"}, plain("abcd", "1"), 2), older) {
		if _, err := (Decoder{}).reconsider(part); err == nil {
			t.Errorf("part %d would be delivered", i)
		}
	}
}

// failingSubject is a broker that rejects the key "bad".
type failingSubject struct{ relay.Broker }

func (failingSubject) Publish(_ context.Context, events []relay.Event) []error {
	errs := make([]error, len(events))
	for i, e := range events {
		if e.Key == "bad" {
			errs[i] = relay.Rejected(errors.New("bad"))
		}
	}
	return errs
}

func TestPublishHoldsTheKeyOfARow(t *testing.T) {
	var rows []relay.Event
	for _, c := range [][2]string{{"a", "bad"}, {"b", "good"}, {"a", "next"}, {"b", "\x00"}, {"b", "good"}, {"c", "good"}} {
		rows = append(rows, rowsOf(Decoder{}, consumer.Delivery{Key: c[0], Message: binary(map[string]string{headerSubject: c[1]})}, 1)...)
	}
	got := destination{Broker: failingSubject{}, keyIsSubject: true}.Publish(t.Context(), rows)
	if !relay.IsRejected(got[0]) || got[1] != nil || !errors.Is(got[2], relay.ErrHeld) || !relay.IsPermanent(got[3]) || !errors.Is(got[4], relay.ErrHeld) || got[5] != nil {
		t.Errorf("results: %v", got)
	}
}

func TestARefusedMessageKeepsItsTypeForTheBranches(t *testing.T) {
	for eventType, want := range map[string]string{"order.paid": "order.paid", "a\x00b": "", "é": ""} {
		e := Decoder{ID: "json:missing", Type: "header:kind"}.decode(plain("{}", "0/1", "kind", eventType))
		if e.Headers[headerRefused] == "" || e.Type != want {
			t.Errorf("%q: got %+v, want a refused message of the type %q", eventType, e.Event, want)
		}
	}
}
