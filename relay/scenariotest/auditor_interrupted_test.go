package scenariotest

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/relay/memory"
)

// The relay remembers what an unfinished repetition has sent. A second restart makes that worthless.
func TestAuditor_ARestartAfterAPartialRepetitionRepeatsEverything(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newLogWorld(t, memory.Config{})
		w.run()
		w.write("orders", 2, time.Second)
		w.write("mails", 2, time.Second)
		w.server.with(func() { w.server.down = "mails" })
		w.server.restart(0)
		time.Sleep(time.Minute)
		w.want("orders", 0)

		w.server.restart(0)
		w.server.with(func() { w.server.down = "" })
		time.Sleep(5 * time.Minute)
		w.want("orders", 0)
		w.want("mails", 0)
		if gaps := w.gaps(); len(gaps) > 0 {
			t.Errorf("gaps %+v", gaps)
		}
	})
}

func TestAuditor_AHistoryThatCannotBeReadIsReadAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var readable atomic.Bool
		w := newLogWorld(t, memory.Config{Hook: func(_ context.Context, method string, _ bool) error {
			if method == "Recall" && !readable.Load() {
				return errors.New("statement timeout")
			}
			return nil
		}})
		w.run()
		w.write("orders", 2, time.Second)
		w.server.restart(0)
		time.Sleep(time.Minute)
		if gaps := w.gaps(); len(gaps) != 1 || !gaps[0].Retried {
			t.Errorf("while the history cannot be read: gaps %+v, want one that is retried", gaps)
		}

		readable.Store(true)
		time.Sleep(5 * time.Minute)
		w.want("orders", 0)
		if gaps := w.gaps(); len(gaps) > 0 {
			t.Errorf("afterwards: gaps %+v", gaps)
		}
	})
}
