package catalog

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/operate"
)

func TestRead_FindsARareKindBehindABusyOne(t *testing.T) {
	h := &history{events: append([]event{{version: 1, payload: "1"}}, slices.Repeat([]event{{version: 2, payload: "1"}}, 2*maxListed)...)}
	contains(t, shown(read(t, h)), "version 1: 1 event", "version 2: 200 events")
	if h.listed > 5001 || h.read != sampleEvents+1 {
		t.Errorf("listed %d rows and read %d payloads", h.listed, h.read)
	}

	h = &history{events: h.events, rows: 10 * maxSearched}
	contains(t, shown(read(t, h)), "the search stopped after 100000 delivered events")
	if h.listed != maxListed {
		t.Errorf("listed %d rows of a huge history", h.listed)
	}
}

func TestRead_BoundsTheBytesOfAKind(t *testing.T) {
	h := &history{events: slices.Repeat([]event{{contentType: "text/plain", payload: strings.Repeat("x", maxPayload)}}, 40)}
	read(t, h)
	if h.read != sampleBytes/maxPayload {
		t.Errorf("read %d payloads", h.read)
	}
}

func TestRead_CountlessTopicsLeaveRoomForOtherTypes(t *testing.T) {
	all := events("1")
	for i := range 10 * maxTopics {
		all = append(all, event{topic: "inbox." + letters(i), typ: "mail", payload: "1"})
	}
	contains(t, shown(catalogOf(t, all)), "inbox.{id} mail: 500 events", "orders order.placed: 1 event", "500 of one type")
}

func TestRead_CountsCopiesOnce(t *testing.T) {
	contains(t, shown(catalogOf(t, []event{{id: "a"}, {id: "a"}, {id: "b"}})), "2 events")
}

// delivering lists its events as pending too, but has delivered them before their payloads are read.
type delivering struct{ history }

func (d *delivering) OlderEvents(ctx context.Context, state operate.State, last *operate.Ref, except []operate.Kind) ([]operate.Event, bool, error) {
	page, more, err := d.history.OlderEvents(ctx, operate.Delivered, last, except)
	for i := range page {
		page[i].Ref.State = state
	}
	return page, more, err
}

func (d *delivering) Contents(ctx context.Context, refs []operate.Ref) (map[operate.Ref]operate.Content, error) {
	return d.history.Contents(ctx, slices.DeleteFunc(refs, func(r operate.Ref) bool { return r.State != operate.Delivered }))
}

func TestRead_FindsAnEventThatIsDeliveredMeanwhile(t *testing.T) {
	contains(t, shown(read(t, &delivering{history{events: events(`{"id":1}`)}})), "1 event (application/json): id:number")
}

// stuck has old events in one more state. They come first in its history.
type stuck struct {
	history
	state operate.State
	old   int64
}

func (s *stuck) OlderEvents(ctx context.Context, state operate.State, last *operate.Ref, except []operate.Kind) ([]operate.Event, bool, error) {
	switch state {
	case s.state:
		return (&history{events: s.events[:s.old]}).OlderEvents(ctx, operate.Delivered, last, except)
	case operate.Delivered:
		page, _, err := s.history.OlderEvents(ctx, state, last, except)
		return slices.DeleteFunc(page, func(e operate.Event) bool { return e.Ref.ID.Int() < s.old }), false, err
	default:
		return nil, false, nil
	}
}

func TestRead_OldEventsLeaveRoomForDeliveredOnes(t *testing.T) {
	const old = 10 * sampleEvents
	all := append(slices.Repeat(events(`{"id":1}`), old), events(`{"id":"1"}`)...)
	for _, state := range []operate.State{operate.Scheduled, operate.Pending, operate.Dead} {
		contains(t, shown(read(t, &stuck{history{events: all}, state, old})), "201 events", "id:string or number")
	}
}

func TestRead_BoundsTheSampleOfCompressedPayloads(t *testing.T) {
	payload := strings.Repeat("x", maxPayload/2)
	h := &history{events: slices.Repeat(events(payload), 200), shrink: 6}
	read(t, h)
	if loaded := h.read * len(payload); loaded > totalBytes/2 {
		t.Errorf("%d MiB were loaded for one type", loaded>>20)
	}
}
