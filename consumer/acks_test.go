package consumer_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/receive/outage"
)

func TestAcks_ReportsOnlyFailuresThatGoOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ackPatience, ackMemory = 2 * time.Second, 5 * time.Minute
		var a outage.Acks
		denied, lost := errors.New("denied"), make(chan struct{})
		close(lost)
		for i, step := range []struct {
			after    time.Duration
			lost     chan struct{}
			err      error
			reported bool
		}{
			{0, nil, denied, false},
			{0, nil, denied, false},
			{ackPatience, lost, denied, false},
			{0, nil, denied, true},
			{10 * ackMemory, lost, denied, false},
			{0, nil, denied, true},
			{0, nil, nil, false},
			{ackPatience, nil, denied, false},
		} {
			time.Sleep(step.after)
			if a.Record(slog.New(slog.DiscardHandler), step.lost, step.err); strings.Contains(a.Cause(), "denied") != step.reported {
				t.Errorf("step %d: cause %q", i, a.Cause())
			}
		}
	})
}
