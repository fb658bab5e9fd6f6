package app

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/exit"
)

// echo is the time in which a second signal is taken for the first one: a
// supervisor that signals a process and its group sends it twice.
const echo = 100 * time.Millisecond

// UntilStopped runs work with a context that the first signal ends. The second
// signal does not wait for work.
func UntilStopped(ctx context.Context, log *slog.Logger, work func(context.Context) error) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, os.Interrupt)
	defer signal.Stop(signals)
	done := make(chan error, 1)
	go func() { done <- work(ctx) }()
	var first time.Time
	for {
		select {
		case err := <-done:
			return err
		case s := <-signals:
			if !first.IsZero() && time.Since(first) < echo {
				continue
			}
			if !first.IsZero() {
				log.Warn("stopped at once", "signal", s.String())
				return exit.Silent(exit.Failed)
			}
			first = time.Now()
			log.Info("stopping: waiting for the events in flight", "signal", s.String())
			stop()
		}
	}
}

// CatchHangUps keeps SIGHUP from ending the process for the rest of its life, which includes the
// stop. Signals that arrive during the start or during a reload cause one reload after it.
// Windows defines the signal but never sends it.
func CatchHangUps() <-chan os.Signal {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGHUP)
	return signals
}
