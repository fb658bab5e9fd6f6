package memory_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/memory"
)

// The stores' suite cannot try this, because all connections to a database share one retention.
func TestKeep_LeavesDeadLettersWithoutARetentionOfTheirOwn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := memory.New(memory.Config{Retention: time.Hour})
		rows := s.Insert(event("t", "a"), event("t", "b"))
		settle(t, s, storeapi.Settlement{Delivered: []storeapi.Ref{rows[0].Ref}, Dead: []storeapi.Death{{Ref: rows[1].Ref}}})
		time.Sleep(10 * time.Hour)
		if _, err := s.Keep(t.Context()); err != nil || len(s.Delivered()) != 0 || len(s.Dead()) != 1 {
			t.Errorf("%d delivered rows and %d dead letters are left, %v", len(s.Delivered()), len(s.Dead()), err)
		}
	})
}
