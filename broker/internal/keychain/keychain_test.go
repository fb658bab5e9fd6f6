package keychain

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/postrider/postrider/relay"
)

func TestSend_StopsOnlyTheFailedKey(t *testing.T) {
	t.Parallel()
	events := []relay.Event{{Key: "a"}, {}, {Key: "b"}, {Key: "a"}, {}, {Key: "a"}, {Key: "b"}, {Key: "a"}}
	chains, heads := New(events)
	refused := errors.New("refused")
	errs := make([]error, len(events))
	var sent []int32
	chains.Send(heads, 1, errs, func(i int32) error {
		sent = append(sent, i)
		if i == 1 || i == 3 {
			return refused
		}
		return nil
	})
	if want := []int32{0, 3, 1, 2, 6, 4}; !slices.Equal(sent, want) {
		t.Errorf("sent %v, want %v", sent, want)
	}
	if want := []error{nil, refused, nil, refused, nil, relay.ErrHeld, nil, relay.ErrHeld}; !slices.Equal(errs, want) {
		t.Errorf("results %v, want %v", errs, want)
	}
}

// Each of the two items can end only while the other is running.
func TestEach_RunsItemsConcurrently(t *testing.T) {
	t.Parallel()
	meet, got := make(chan int), 0
	Each([]func(){func() { meet <- 1 }, func() { got = <-meet }}, 2, func(item func()) { item() })
	if got != 1 {
		t.Error("Each returned before its items had ended")
	}
}

func TestSend_AllocatesNothingPerEvent(t *testing.T) {
	events, errs := slices.Repeat([]relay.Event{{Key: "a"}, {Key: "b"}, {}}, 300), make([]error, 900)
	allocations := testing.AllocsPerRun(10, func() {
		chains, heads := New(events)
		chains.Send(heads, 1, errs, func(int32) error { return nil })
	})
	if allocations > 30 {
		t.Errorf("%v allocations for %d events", allocations, len(events))
	}
}

func TestPostpone_NeedsAnEventThatWasTried(t *testing.T) {
	t.Parallel()
	failed := relay.Unavailable(errors.New("down"))
	skipped := fmt.Errorf("publish: %w", Untried(failed))
	for _, tried := range []error{nil, failed} {
		got := Postpone([]error{skipped, relay.ErrHeld, tried})
		if want := []error{relay.ErrNotSent, relay.ErrHeld, tried}; !slices.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
	}
	if got := Postpone([]error{skipped, relay.ErrHeld}); !relay.IsUnavailable(got[0]) {
		t.Errorf("%v, want the cause where nothing was tried", got)
	}
}
