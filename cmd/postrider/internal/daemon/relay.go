package daemon

import (
	"context"
	"sync"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/exit"
	"github.com/postrider/postrider/cmd/postrider/internal/telemetry"
	"github.com/postrider/postrider/relay"
)

// Relay is the relay of "postrider relay", with its telemetry and its checks.
type Relay struct {
	*Assembled
	process Process
	cfg     *config.Config
	otlp    *telemetry.Exporter
	watch   *captureWatch
	closing sync.Once
}

// NewRelay assembles a relay. It connects to nothing.
func (p Process) NewRelay(ctx context.Context, cfg *config.Config, change func(*relay.Config)) (*Relay, error) {
	limitMemory(p.Env, cfg)
	PaceCollector(ctx, p.Env, daemonPace)
	otlp := telemetry.New(p.Env, p.Assembler.Version, p.Log)
	a, err := p.Assembler.Assemble(cfg, p.Log, func(rc *relay.Config) { rc.Trace = otlp.Trace(ctx) }, change)
	if err != nil {
		otlp.Stop()
		return nil, err
	}
	return &Relay{Assembled: a, process: p, cfg: cfg, otlp: otlp, watch: newCaptureWatch(p.Assembler.Conn, a, p.Log)}, nil
}

// Serve delivers until ctx ends. embedded says that an application has started this process. It then
// keeps running if the address of its web page is taken, or if a later release has taken over its outboxes.
func (r *Relay) Serve(ctx context.Context, embedded bool) error {
	p, cfg := r.process, r.cfg
	r.measure(ctx)
	listener := adminListener{scoped: p.Scoped, conn: p.Assembler.Conn, watch: r.watch, optional: embedded}
	page, stopAdmin, err := listener.listen(ctx, cfg, r.Assembled, p.Log)
	if err != nil {
		return err
	}
	defer stopAdmin()
	p.Log.Info("relay started", "version", p.Assembler.Version, "databases", len(cfg.Databases), "brokers", len(cfg.Brokers))
	ctx, cancel := context.WithCancel(ctx)
	var background sync.WaitGroup
	background.Go(func() { p.newReloader(r.Assembled, page, nil).run(ctx) })
	background.Go(func() { r.watch.Run(ctx) })
	background.Go(func() { newCopyCheck(p.Assembler.Conn, r.Assembled, p.Log).run(ctx) })
	if embedded {
		err = r.Relay.Run(ctx)
	} else {
		err = runUnlessBarred(ctx, r.Relay)
	}
	cancel()
	if background.Wait(); err != nil {
		return err
	}
	p.Log.Info("relay stopped")
	return nil
}

// PrepareDrain makes once the checks that Serve repeats.
func (r *Relay) PrepareDrain(ctx context.Context) {
	r.measure(ctx)
	r.watch.Check(ctx)
	newCopyCheck(r.process.Assembler.Conn, r.Assembled, r.process.Log).check(ctx)
}

// Losses returns an error if the last check has found a table that is not captured.
func (r *Relay) Losses() error { return r.watch.Losses() }

func (r *Relay) measure(ctx context.Context) {
	r.otlp.Measure(ctx, r.watch.Relay(), admin.Config{Aliases: aliases(r.cfg.Metrics.Aliases), MaxLabelValues: r.cfg.Metrics.MaxLabelValues})
}

// Close releases everything. It can be called again.
func (r *Relay) Close() {
	r.closing.Do(func() {
		r.otlp.Stop()
		r.Assembled.Close()
	})
}

// WholePatterns stops a relay for one schema of a pattern: with leases of its own it would
// send what the pattern's relays send.
func WholePatterns(databases []config.Database) error {
	for _, d := range databases {
		if d.Hub != "" && !d.IsPattern() {
			return exit.WrongWithHint("give the pattern as schema, or take hub out", "database %q: a relay serves all schemas of hub %q, not one", d.Name, d.Hub)
		}
	}
	return nil
}
