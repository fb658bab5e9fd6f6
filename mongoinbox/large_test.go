package mongoinbox_test

import (
	"bytes"
	"context"
	"errors"
	"reflect"
	"strings"
	"sync"
	"testing"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/wire"
)

func TestHandler_ADeadLetterMayBeLargerThanADocument(t *testing.T) {
	w := newWorld(t)
	q := w.queue(
		wire.Event{Identity: "payload", ContentType: "text/plain", Payload: bytes.Repeat([]byte("seventeen bytes \xff"), 1<<20)},
		wire.Event{Identity: "type", Type: strings.Repeat("t", 17<<20)})
	var rejected sync.Map
	c := w.start(q, func(ctx context.Context, tx *mongo.Session, e consumer.Event) error {
		before, again := rejected.LoadOrStore(e.ID, e)
		if !again {
			return errors.New("no stock")
		}
		if !reflect.DeepEqual(e, before) {
			t.Errorf("event %s has changed", e.ID)
		}
		return w.count(ctx, tx, e)
	})
	w.drain(q)
	testutil.Must(t, c.Revive(t.Context(), "payload"))
	testutil.Must(t, c.Revive(t.Context(), "type"))
	if w.requireTotal(2); len(w.dead()) > 0 {
		t.Errorf("dead letters: %v", w.dead())
	}
}
