package schema

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/stored/historygap"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// LateGap keeps in memory the period of the losses that PostgreSQL had no space to record. Beside
// an old snapshot, the record's row versions fill its page in about two minutes, and delivery must
// go on. The zero value is ready for concurrent use.
type LateGap struct {
	mu          sync.Mutex
	first, last time.Time
}

// Postpone notes a loss at the present time if its record has failed for lack of space, and
// reports whether it has. The server reports an exceeded quota as an internal error.
func (g *LateGap) Postpone(err error) bool {
	if !sqlcode.Postgres(err).In(sqlcode.DiskFull, sqlcode.Internal) {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.last = time.Now()
	g.first = cmp.Or(g.first, g.last)
	return true
}

// lateSlack allows for rounding, and for the time until the server runs the statement.
const lateSlack = 5 * time.Second

// Record calls commit with the statement that records the period, if there is one. After an error
// the period stays for the next call.
func (g *LateGap) Record(retention time.Duration, commit func(sql string) error) {
	g.mu.Lock()
	first, last := g.first, g.last
	g.mu.Unlock()
	if first.IsZero() {
		return
	}
	err := commit(gapStatement(sqldialect.Postgres, historygap.Slot(last, retention), serverSecond(first.Add(-lateSlack)), serverSecond(last), retention))
	g.mu.Lock()
	defer g.mu.Unlock()
	if err == nil && g.last.Equal(last) {
		g.first = time.Time{}
	}
}

// serverSecond returns the expression for a past time by the server's clock.
func serverSecond(t time.Time) string {
	d := sqldialect.Postgres
	return fmt.Sprintf("(%s - %d)", d.Seconds.Of(d.Now), int64(time.Since(t).Seconds()))
}
