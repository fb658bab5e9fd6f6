package mysql

import (
	"time"

	"github.com/postrider/postrider/internal/sql/mysqlserver"
)

// streamWorth gives a stream up when peeks would cost the server less. Peeks keep to the read
// budget, which does not count the checks of a stream.
//
// That is so if most checks are slow, as for recurring keys beside an old snapshot. It is also so if
// gaps are frequent, as with many retries or an unreadable log, because each costs a full fetch.
type streamWorth struct {
	giveUp  func()
	fastest time.Duration // of all round trips
	debt    int           // in checks
}

const (
	gapDebt  = 5
	mostDebt = 300
	// streamRest is how long the log then only wakes the relay.
	streamRest = 5 * time.Minute
)

func (w *streamWorth) checked(rows int, took time.Duration) {
	w.fastest = min(w.fastest, took)
	if took > 2*w.fastest+mysqlserver.QuickPeek+time.Duration(rows)*slowKeyCheck {
		w.add(1)
	} else {
		w.add(-1)
	}
}

func (w *streamWorth) add(debt int) {
	w.debt = max(w.debt+debt, 0)
	if w.debt >= mostDebt {
		w.giveUp()
	}
}
