package env

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/naming"
	"github.com/postrider/postrider/relay/internal/spec"
)

// Env is what all components of one pump share. Its fields never change, and it outlives a run.
type Env struct {
	Cfg     *spec.Config
	DB      spec.Database
	Bulk    bulk
	Share   *routing.Share
	Log     *slog.Logger
	Loop    *eventloop.Loop
	Metrics *metrics
	Health  *health
	Pass    *pass
}

func NewEnv(cfg *spec.Config, db spec.Database, s routing.Share, logger *slog.Logger, delivered *atomic.Int64) *Env {
	log, l := logger.With("database", db.Name), &eventloop.Loop{Share: &s, Commands: make(chan func()), Nudged: make(chan struct{}, 1)}
	return &Env{Cfg: cfg, DB: db, Bulk: bulkOf(db.Store), Share: &s, Log: log, Loop: l, Metrics: &metrics{relayDelivered: delivered}, Health: &health{log: log, loop: l}, Pass: &pass{}}
}

// SafeKey returns a key as a log may show it. Keys can be personal data, so they are hashed
// unless the configuration allows them.
func (e *Env) SafeKey(key string) string {
	if e.Cfg.PlainKeys {
		return key
	}
	return naming.HashKey(key)
}

// SafeName returns a destination's name as a log may show it. A name that varies within a
// topic may contain a key.
func (e *Env) SafeName(d *state.Destination) string {
	if d.Private {
		return e.SafeKey(d.Name)
	}
	return d.Name
}

// Denial returns the first refusal of a statement that some routes need. An outage is none.
func (e *Env) Denial(ctx context.Context, routes []*routing.Route) error {
	ctx, cancel := context.WithTimeout(ctx, e.Cfg.PublishTimeout)
	defer cancel()
	checker, checks := e.DB.Store.(ability.BranchChecker)
	resolver, resolves := e.DB.Store.(driver.Resolver)
	for _, r := range routes {
		var err error
		if checks && r.Record != "" {
			checks, err = false, checker.CheckBranches(ctx)
		} else if resolves && r.Resolve != "" {
			_, err = resolver.Resolve(ctx, r.Resolve, []driver.RowID{{}}, func(driver.RowID, []byte) error { return nil }) // no row has that id
		}
		if errclass.IsMisconfigured(err) || errclass.TroubleOf(err) == "database: missing right" {
			return fmt.Errorf("route %q: %w", r.Topic, err)
		}
	}
	return nil
}
