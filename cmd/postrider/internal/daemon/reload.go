package daemon

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/relay"
)

// reloader applies the configuration to a running relay at each SIGHUP.
type reloader struct {
	Process
	file    config.File // the one in use
	running *Assembled
	page    *admin.Server // nil without a listener
	reading *reading      // nil unless the relay is a consumer's
}

func (p Process) newReloader(running *Assembled, page *admin.Server, intake *reading) *reloader {
	return &reloader{Process: p, file: p.Reload.File, running: running, page: page, reading: intake}
}

func (r *reloader) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.Reload.Signals:
			if err := r.reload(ctx); err != nil && ctx.Err() == nil {
				r.Log.Error("configuration not reloaded", "error", err,
					"hint", `the previous configuration stays in use; see "postrider config check", then send SIGHUP again`)
			}
		}
	}
}

// candidate is a configuration that is being prepared.
type candidate struct {
	file         config.File
	adapters     *adapters
	needsRestart []string
	reader       *sourceReader // nil unless a consumer needs a new one
}

func (r *reloader) reload(ctx context.Context) error {
	old, next := r.running.adapters.Load(), candidate{adapters: &adapters{}}
	released, err := r.running.Relay.Reload(func() (relay.Config, error) {
		if err := r.prepare(ctx, old, &next); err != nil {
			return relay.Config{}, err
		}
		rc := next.adapters.engineConfig()
		if r.reading != nil {
			deliveryOf(r.Assembler, next.adapters.Cfg.Consumers[0], r.reading.gate)(&rc)
		}
		return rc, nil
	})
	if err != nil {
		next.adapters.closeExcept(old)
		return err
	}
	cfg := next.adapters.Cfg
	r.file = next.file
	r.running.adapters.Store(next.adapters)
	limitMemory(r.Env, cfg)
	if r.page != nil {
		r.page.Reload(pageOutboxes(next.adapters), pageBrokerURLs(cfg))
	}
	if len(next.needsRestart) > 0 {
		r.Log.Warn("settings not applied: they need a restart", "settings", strings.Join(next.needsRestart, ", "))
	}
	logChanges(r.Log, "database", old.Databases, next.adapters.Databases)
	logChanges(r.Log, "broker", old.Brokers, next.adapters.Brokers)
	if !reflect.DeepEqual(old.Cfg.Routes, cfg.Routes) {
		r.Log.Info("routes changed")
	}
	if next.reader != nil {
		r.reading.replace(ctx, next.reader)
	}
	<-released
	old.closeExcept(next.adapters)
	r.Log.Info("configuration reloaded", "databases", len(cfg.Databases), "brokers", len(cfg.Brokers), "routes", len(cfg.Routes))
	return nil
}

// prepare does everything that can fail before the relay sees the configuration.
func (r *reloader) prepare(ctx context.Context, old *adapters, next *candidate) error {
	cfg, err := r.loadStable(ctx, &next.file)
	if r.Reload.LogNotes(r.Log); err != nil {
		return err
	}
	if err := errors.Join(next.file.CheckComplete(r.file), WholePatterns(cfg.Databases)); err != nil {
		return err
	}
	next.needsRestart = cfg.KeepFixed(old.Cfg)
	if r.reading != nil {
		if err := r.reading.prepare(cfg, old.Cfg, next); err != nil {
			return err
		}
	}
	made, err := r.Assembler.newAdapters(cfg, old)
	if err != nil {
		return err
	}
	if next.adapters = made; r.page == nil {
		return nil
	}
	return openPagePools(made, r.Assembler.Conn)
}

const (
	// A file counts as written when two reads that are stableFor apart find the same text.
	stableFor   = 200 * time.Millisecond
	stableTries = 25
)

// loadStable loads the configuration once its file has stopped changing.
func (r *reloader) loadStable(ctx context.Context, file *config.File) (*config.Config, error) {
	for try := range stableTries {
		var read config.File
		cfg, err := r.Reload.Load(&read)
		if try > 0 && read.Equal(*file) {
			return cfg, err
		}
		*file = read
		if !xtime.Sleep(ctx, stableFor) {
			return nil, ctx.Err()
		}
	}
	return nil, errors.New("the configuration file is still being written")
}

func logChanges[T any](log *slog.Logger, kind string, before, after map[string]*T) {
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if after[name] == nil {
			log.Info(kind+" removed", kind, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(after)) {
		if before[name] == nil {
			log.Info(kind+" added", kind, name)
		} else if before[name] != after[name] {
			log.Info(kind+" changed", kind, name)
		}
	}
}
