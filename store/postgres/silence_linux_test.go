package postgres

import (
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/internal/test/tier"
)

// The server is not idle here: it waits for room to write the rest of a result.
func TestSilence_TheServerEndsATransactionWhoseResultIsNotRead(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newSetup(t, option{})
	ctx := silence.With(t.Context(), silence.Limits{Relay: time.Second})
	frozen := sync.OnceFunc(func() {
		eventually(t, "the lock is released", func() bool {
			return s.Count(t, "SELECT count(*) FROM (SELECT FROM {{lane}} WHERE lane = 0 FOR UPDATE SKIP LOCKED) free") == 1
		})
	})
	store := s.open(t)
	err := store.db.run(ctx, nil, statement{sql: store.db.sql.lockLanes}, statement{
		sql: "SELECT repeat('x', 100000) FROM generate_series(1, 2000)",
		row: func([][]byte) error { frozen(); return nil },
	})
	if err == nil {
		t.Error("the transaction committed")
	}
}
