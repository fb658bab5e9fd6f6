package outage

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwait_EndsAnOutageOnlyIfNoErrorFollows(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		answers bool
		open    time.Duration
		ends    bool
	}{
		"an idle source":                {true, 5 * time.Second, true},
		"an answer, and then an error":  {true, time.Second, false},
		"a search that fails":           {false, 50 * time.Second, false},
		"a client that reports nothing": {false, 70 * time.Second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			tracker := Tracker{Log: slog.New(slog.DiscardHandler)}
			tracker.Fail(time.Now(), errors.New("refused"))
			ctx, stop := tracker.Await(t.Context())
			for range c.open / time.Second {
				if c.answers {
					Answered(ctx)
				}
				time.Sleep(time.Second)
			}
			stop()
			time.Sleep(time.Hour)
			if ended := tracker.Cause() == ""; ended != c.ends {
				t.Errorf("%s: the outage has ended: %t", name, ended)
			}
		})
	}
}

func TestPartial_OutlastsMessagesAndIsLoggedOnce(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	tracker := Tracker{Log: slog.New(slog.NewTextHandler(&log, nil))}
	ctx, stop := tracker.Await(t.Context())
	defer stop()
	for range 2 {
		Partial(ctx, errors.New("no such topic"))
		tracker.Succeed()
	}
	if tracker.Cause() != "no such topic" || strings.Count(log.String(), "\n") != 1 {
		t.Errorf("the cause is %q, and the log has %q", tracker.Cause(), log.String())
	}
	Partial(ctx, nil)
	if tracker.Cause() != "" {
		t.Errorf("the cause is still %q", tracker.Cause())
	}
}

func TestReached_NeedsAnAnswer(t *testing.T) {
	t.Parallel()
	var tracker Tracker
	ctx, stop := tracker.Await(t.Context())
	defer stop()
	before := tracker.Reached()
	Answered(ctx)
	if before || !tracker.Reached() {
		t.Errorf("reached before the answer: %t, and after it: %t", before, tracker.Reached())
	}
}
