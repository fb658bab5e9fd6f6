package inbox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/postrider/postrider/outbox"
)

// A caller acknowledges unless it gets an error. So no failed statement may pass for a duplicate or
// a stale version, whatever the statements before it have answered.
func TestProcess_ReportsEachFailedStatement(t *testing.T) {
	messages := []Message{{ID: "1", Key: "k", SubjectVersion: 2}, {ID: "2", Key: "k", SubjectVersion: 3}}
	for _, dialect := range []outbox.Dialect{outbox.Postgres, outbox.MySQL, outbox.SQLite} {
		box, err := New(dialect, Config{Versions: VersionsSkipStale})
		if err != nil {
			t.Fatal(err)
		}
		for name, process := range map[string]func(outbox.Tx) error{
			"one": func(tx outbox.Tx) error {
				_, err := box.Process(t.Context(), tx, "c", messages[0], func(context.Context) error { return nil })
				return err
			},
			"batch": func(tx outbox.Tx) error {
				_, err := box.ProcessBatch(t.Context(), tx, "c", messages, func(context.Context, []int) error { return nil })
				return err
			},
		} {
			t.Run(fmt.Sprint(dialect, " ", name), func(t *testing.T) {
				if err := process(nil); !errors.Is(err, ErrNoTransaction) {
					t.Errorf("without a transaction: %v", err)
				}
				failAfter(t, nil, process)
			})
		}
	}
}

// failAfter fails the statement that follows these row counts, and then tries each longer history.
func failAfter(t *testing.T, counts []int64, process func(outbox.Tx) error) {
	broken, statements := errors.New("broken"), 0
	err := process(outbox.TxFunc(func(context.Context, string, ...any) (int64, error) {
		statements++
		switch {
		case statements <= len(counts):
			return counts[statements-1], nil
		case statements == len(counts)+1:
			return 0, broken
		}
		return 1, nil
	}))
	if statements <= len(counts) {
		return
	}
	if !errors.Is(err, broken) {
		t.Fatalf("the statement after the row counts %v failed, and the error is %v", counts, err)
	}
	for rows := range int64(2) {
		failAfter(t, append(slices.Clip(counts), rows), process)
	}
}
