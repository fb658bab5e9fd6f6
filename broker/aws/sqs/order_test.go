package sqs_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/awstest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// TestOrder_WhateverFails: entries and whole batches fail at random while 30 keys
// are sent again and again. SQS stores what stands behind a failed entry, so that
// no batch may hold two events of a group.
func TestOrder_WhateverFails(t *testing.T) {
	t.Parallel()
	server := testenv.Moto(t)
	queue := awstest.NewQueue(t, server.URL(), ".fifo", nil)
	endpoint := awstest.Interpose(t, server.URL(), func(r awstest.Request) awstest.Response {
		if r.Action != "SendMessageBatch" {
			return r.Forward(r.Body)
		}
		groups := map[any]bool{}
		for _, e := range parse(t, r.Body).Entries {
			if groups[e["MessageGroupId"]] {
				t.Errorf("two entries of group %v in one batch", e["MessageGroupId"])
			}
			groups[e["MessageGroupId"]] = true
		}
		switch rand.IntN(12) {
		case 0:
			return r.Refuse(http.StatusInternalServerError, "InternalError", "try again")
		case 1: // stored, and the answer lost
			r.Forward(r.Body)
			return awstest.Response{Status: http.StatusBadGateway}
		}
		return failSome(t, r, func(map[string]any) (string, bool) {
			if rand.IntN(5) == 0 {
				return "InternalError", false
			}
			return "", false
		})
	})
	b := newBroker(t, aws.Config{Endpoint: endpoint})
	var pending []relay.Event
	const keys, perKey = 30, 8
	for seq := range perKey {
		for k := range keys {
			pending = append(pending, event(fmt.Sprintf("%d/%d", k, seq), fmt.Sprint(k), queue.Name, nil))
		}
	}
	for len(pending) > 0 {
		var left []relay.Event
		for i, err := range b.Publish(t.Context(), pending) {
			if err != nil {
				left = append(left, pending[i])
			}
			if relay.IsPermanent(err) || relay.IsRejected(err) {
				t.Fatalf("%v: that was not the event's fault", err)
			}
		}
		pending = left
	}
	next := map[string]int{}
	for _, r := range readAll(t, queue) {
		var k string
		var seq int
		if _, err := fmt.Sscanf(r.ID, "%d/%d", new(int), &seq); err != nil {
			t.Fatal(err)
		}
		k = r.ID[:len(r.ID)-2]
		if seq != next[k] {
			t.Fatalf("key %s: event %d where %d was next", k, seq, next[k])
		}
		next[k]++
	}
	if len(next) != keys {
		t.Errorf("%d keys arrived, want %d", len(next), keys)
	}
}

// TestRefusedBatch: SQS refuses ten messages for one of them, which only it can
// know; the other nine pass.
func TestRefusedBatch(t *testing.T) {
	t.Parallel()
	server := testenv.Moto(t)
	queue := awstest.NewQueue(t, server.URL(), ".fifo", map[string]string{"MaximumMessageSize": "2048"})
	b := newBroker(t, aws.Config{Endpoint: server.URL()})
	var events []relay.Event
	for i := range 10 {
		events = append(events, event(fmt.Sprint(i), fmt.Sprint(i), queue.Name, []byte("small")))
	}
	events[4].Payload = make([]byte, 4000)
	for i, err := range b.Publish(t.Context(), events) {
		if i == 4 && !relay.IsPermanent(err) || i != 4 && err != nil {
			t.Errorf("event %d: %v", i, err)
		}
	}
	if n := len(queue.Messages(t)); n != 9 {
		t.Errorf("queue holds %d messages, want 9", n)
	}
}
