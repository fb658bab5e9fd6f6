package scenariotest

import (
	"log/slog"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func TestTheFirstFailureOfAnEventSaysHowToSkipIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{Verdict: refuseTimes("bad", 3)})
		row := w.put("orders", "k", "bad")
		var log testutil.Buffer
		w.node(nil, func(c *relay.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		w.drained(time.Minute)
		if n := strings.Count(log.String(), "postrider skip --id "+row.EventID.String()); n != 1 {
			t.Errorf("%d hints in the log:\n%s", n, &log)
		}
	})
}

func TestTheFirstFailuresOfABacklogDoNotFloodTheLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{Verdict: refuseTimes("bad", math.MaxInt64)})
		for range 200 {
			w.put("orders", "", "bad")
		}
		var log testutil.Buffer
		w.node(nil, func(c *relay.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		time.Sleep(time.Minute + time.Second)
		if n := strings.Count(log.String(), "postrider skip --id"); n != 20 {
			t.Errorf("%d hints in the first minute, want 20", n)
		}
		if strings.Contains(log.String(), "of its key wait") {
			t.Error("the log says that events wait behind one without a key")
		}
		row := w.put("orders", "k", "bad")
		w.until(time.Minute, "the next hint", func() bool { return strings.Contains(log.String(), "skip --id "+row.EventID.String()) })
		if !strings.Contains(log.String(), "not_logged=180") {
			t.Errorf("the log does not count the others:\n%s", &log)
		}
	})
}

func TestDrain_SaysWhyAnEventIsHeld(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{Verdict: refuseTimes("bad", math.MaxInt64)})
		w.put("orders", "k", "bad")
		w.says(w.drain(time.Minute), errRefused.Error())
	})
}
