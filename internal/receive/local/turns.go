package local

import (
	"context"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/xtime"
)

// SQLite has one write lock and no queue for it: a writer that finds it taken tries again, at last
// every 100 ms. Handlers that work off a backlog would hold it at nearly each of those moments, and
// the application's writes would fail. So they leave it free for a little longer than that, now and then.
const (
	longestTurn = 500 * time.Millisecond
	othersTurn  = 110 * time.Millisecond
)

// turns runs transactions one at a time, with pauses for other writers.
type turns struct {
	mu           sync.Mutex
	began, ended time.Time // of the transactions since the last pause
}

func (t *turns) run(ctx context.Context, transaction func() error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if idle := time.Since(t.ended); idle >= othersTurn || t.ended.Sub(t.began) >= longestTurn {
		if !xtime.Sleep(ctx, othersTurn-idle) {
			return errclass.Unavailable(context.Cause(ctx))
		}
		t.began = time.Now()
	}
	defer func() { t.ended = time.Now() }()
	return transaction()
}
