package scenariotest

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func TestReports_ASlowCleanUpIsNoOutage(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.node(fault.Script{{Method: "Keep", Fault: fault.Fault{Err: context.DeadlineExceeded}}}.Plan())
		time.Sleep(time.Minute)
		if s := n.status(); s.Error != "" || len(s.Housekeeping) != 1 {
			t.Errorf("the error %q and the findings %q", s.Error, s.Housekeeping)
		}
	})
}

func TestReports_AServerThatAnswersIsNotUnreachable(t *testing.T) {
	for text, want := range map[string]string{
		"Error 1205 (HY000): Lock wait timeout exceeded": "database: locked",
		"Error 1265 (01000): Data truncated":             "database: statement refused",
		"Error 1045 (28000): Access denied":              "database: login refused",
		"Error 1927 (70100): Connection was killed":      "database: session ended or refused",
		"Error 4031 (HY000): The client was idle":        "database: session ended or refused",
		"connection refused":                             "database unreachable",
	} {
		if got := relay.TroubleOf(errors.New(text)); got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

func TestReports_AnExpiredLeaseSaysThatItCancelsRequests(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var log testutil.Buffer
		var stalled atomic.Bool
		w := newWorld(t, memory.ServerConfig{})
		w.node(func(c fault.Call) (f fault.Fault) {
			if stalled.Load() && (c.Method == "Renew" || c.Method == "Publish") {
				f.Before = time.Minute
			}
			return f
		}, func(c *relay.Config) { c.Logger, c.Lease, c.PublishTimeout = log.Logger(), defaultLease, time.Minute })
		time.Sleep(time.Second)
		stalled.Store(true)
		w.write("orders", keys(5), 1)
		time.Sleep(2 * defaultLease)
		stalled.Store(false)
		w.drained(time.Minute)
		if strings.Count(log.String(), "requests in flight were cancelled") != 1 {
			t.Error(log.String())
		}
	})
}
