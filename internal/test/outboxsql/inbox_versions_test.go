package outboxsql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/outbox/inbox"
)

func versioned(t *testing.T, db *database, v inbox.Versions) *inbox.Inbox {
	t.Helper()
	box, err := inbox.New(db.dialect, inbox.Config{Names: db.names, Versions: v})
	must(t, err)
	return box
}

func TestInboxVersions_AStaleVersionIsSkippedAndCounted(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		box := versioned(t, db, inbox.VersionsSkipStale)
		for _, c := range []struct {
			id, key string
			version int64
			applied bool
		}{
			{"1", "a", 1, true},
			{"2", "a", 2, true},
			{"4", "a", 4, true},  // a gap
			{"3", "a", 3, false}, // stale
			{"4", "a", 4, false}, // a repeat
			{"4'", "a", 4, false},
			{"5", "b", 7, true}, // another subject, first seen in the middle: a gap
			{"6", "a", 0, true}, // without a version
			{"7", "a", 5, true},
		} {
			if got := process(t, db, box, "c", inbox.Message{ID: c.id, Topic: "t", Key: c.key, SubjectVersion: c.version}); got != c.applied {
				t.Errorf("event %s: applied %t, want %t", c.id, got, c.applied)
			}
		}
		if got := box.Counts(); got != (inbox.Counts{Applied: 6, Repeated: 1, Stale: 2, Gaps: 2}) {
			t.Errorf("%+v", got)
		}
		if !process(t, db, box, "other", inbox.Message{ID: "3", Topic: "t", Key: "a", SubjectVersion: 3}) {
			t.Error("another consumer has versions of its own")
		}
	})
}

// No version of a subject is taken for stale because the table has no room for its name.
func TestInboxVersions_OfALongSubject(t *testing.T) {
	each(t, servers, func(t *testing.T, db *database) {
		box := versioned(t, db, inbox.VersionsSkipStale)
		for _, m := range []inbox.Message{
			{Topic: strings.Repeat("t", 255), Key: strings.Repeat("k", 1_024)}, {Topic: "t", Key: strings.Repeat("k", 1_025)}, {Topic: strings.Repeat("t", 256)},
		} {
			for m.SubjectVersion = 1; m.SubjectVersion <= 3; m.SubjectVersion++ {
				m.ID = fmt.Sprint(len(m.Topic), len(m.Key), m.SubjectVersion)
				tx := db.begin(t)
				applied, err := box.Process(t.Context(), tx, "c", m, func(context.Context) error { return nil })
				must(t, tx.commit())
				if _, refused := errors.AsType[*inbox.FieldError](err); !applied && !refused {
					t.Errorf("event %q: skipped, %v", m.ID, err)
				}
			}
		}
	})
}

func TestInboxVersions_InSequenceAGapWaits(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		box := versioned(t, db, inbox.VersionsInSequence)
		deliver := func(version int64) error {
			t.Helper()
			tx := db.begin(t)
			_, err := box.Process(t.Context(), tx, "c", inbox.Message{ID: string(rune('0' + version)), Topic: "t", Key: "a", SubjectVersion: version},
				func(context.Context) error { return nil })
			if err != nil {
				must(t, tx.rollback())
				return err
			}
			return tx.commit()
		}
		// The queue as it comes: what waits comes again at its end.
		queue, order := []int64{3, 2, 1, 4}, []int64(nil)
		for len(queue) > 0 {
			v := queue[0]
			queue = queue[1:]
			err := deliver(v)
			if early, ok := errors.AsType[*inbox.GapError](err); ok && early.Version == v {
				queue = append(queue, v)
			} else if err != nil {
				t.Fatal(err)
			} else {
				order = append(order, v)
			}
		}
		if !slices.IsSorted(order) || len(order) != 4 {
			t.Errorf("applied in the order %v", order)
		}
	})
}

func TestInboxVersions_ABatchAppliesEachSubjectInItsOrder(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		box := versioned(t, db, inbox.VersionsInSequence)
		list := []inbox.Message{
			{ID: "b2", Topic: "t", Key: "b", SubjectVersion: 2},
			{ID: "a1", Topic: "t", Key: "a", SubjectVersion: 1},
			{ID: "b1", Topic: "t", Key: "b", SubjectVersion: 1},
		}
		if got := batch(t, db, box, list); !slices.Equal(got, []string{"a1", "b1", "b2"}) {
			t.Errorf("%q", got)
		}
		list = []inbox.Message{{ID: "a2", Topic: "t", Key: "a", SubjectVersion: 2}, {ID: "b2'", Topic: "t", Key: "b", SubjectVersion: 2}}
		if got := batch(t, db, box, list); !slices.Equal(got, []string{"a2"}) {
			t.Errorf("%q", got)
		}
	})
}
