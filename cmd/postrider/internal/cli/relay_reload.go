package cli

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/postrider/postrider/relay"
)

// reloadOnHangUp takes over each database's read from the configuration at every SIGHUP,
// until the returned function is called.
func (c *command) reloadOnHangUp(ctx context.Context, r *relay.Relay, log *slog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGHUP)
	var listening sync.WaitGroup
	listening.Go(func() {
		defer signal.Stop(signals)
		for {
			select {
			case <-ctx.Done():
				return
			case <-signals:
				c.reload(r, log)
			}
		}
	})
	return func() { cancel(); listening.Wait() }
}

func (c *command) reload(r *relay.Relay, log *slog.Logger) {
	cfg, err := c.loadQuietly()
	c.logNotes(log)
	if err != nil {
		log.Error("configuration not reloaded", "error", err, "hint", `see "postrider config check"`)
		return
	}
	for _, d := range cfg.Databases {
		if err := r.SetRead(d.Name, d.Read); err != nil {
			log.Error("read not changed", "error", err, "hint", "restart the relay")
		}
	}
	log.Info("configuration reloaded: read applies now, all else after a restart")
}
