package daemon

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/cmd/postrider/internal/avro/schemaregistry"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/connect"
	"github.com/postrider/postrider/cmd/postrider/internal/exit"
	"github.com/postrider/postrider/cmd/postrider/internal/handlerstream"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/db/postgres/schemachoice"
	"github.com/postrider/postrider/relay"
)

// Assembler builds relays, with their stores and brokers, from a configuration.
type Assembler struct {
	Stdout  io.Writer // of the broker "stdout:"
	Conn    connect.Connector
	Version string
	Schemas *schemaregistry.Pool
	Handler string // the name of the application's handler behind the broker "default", if there is one

	Application *schemachoice.Application // nil unless a library runs the relay
	Stream      *handlerstream.Stream     // nil unless that library takes its handler's events from the pipe
}

// Assembled is a relay with what it was made of.
type Assembled struct {
	Relay    *relay.Relay
	adapters atomic.Pointer[adapters] // a reload replaces them
}

// Assemble makes a relay of the configuration. It connects to nothing.
func (a Assembler) Assemble(cfg *config.Config, log *slog.Logger, changes ...func(*relay.Config)) (*Assembled, error) {
	first, err := a.newAdapters(cfg, &adapters{})
	if err != nil {
		return nil, exit.Mistake(err)
	}
	built, rc := &Assembled{}, first.engineConfig()
	built.adapters.Store(first)
	rc.Version, rc.Logger = a.Version, log
	for _, change := range changes {
		change(&rc)
	}
	if built.Relay, err = relay.New(rc); err != nil {
		built.Close()
		problems := &config.Problems{}
		addAll(problems, "", err)
		return nil, exit.Mistake(problems.Err())
	}
	warnOfUnrepeatable(log, cfg, rc.Brokers)
	return built, nil
}

// warnOfUnrepeatable names the settings with which a switchover of a SQL inbox leaves a gap.
func warnOfUnrepeatable(log *slog.Logger, cfg *config.Config, brokers map[string]relay.Broker) {
	for _, b := range cfg.Brokers {
		if l, ok := brokers[b.Name].(relay.Locator); !ok || !l.Moves() {
			continue
		}
		for _, d := range cfg.Databases {
			if setting := cfg.Unrepeatable(d, b.Name); setting != "" {
				log.Warn("events cannot be sent again after a switchover of the SQL inbox", "database", d.Name, "broker", b.Name,
					"setting", setting, "hint", "change that setting, or pause the destination during a switchover")
			}
		}
	}
}

// addAll adds each of the errors that were joined.
func addAll(problems *config.Problems, path string, err error) {
	for _, one := range config.SplitErrors(err) {
		problems.Add(path, one.Error())
	}
}

// Close releases everything.
func (a *Assembled) Close() { a.adapters.Load().closeExcept(&adapters{}) }

// adapters are the stores and brokers of one configuration, by name. The sets before and after a
// reload share the adapters that are unchanged.
type adapters struct {
	Cfg       *config.Config
	Databases map[string]*databaseAdapter
	Brokers   map[string]*brokerAdapter
	targets   map[string]relay.Target
	schemas   *schemaregistry.Pool
}

type databaseAdapter struct {
	from     config.Fingerprint
	store    relay.Store
	page     admin.Outbox
	pagePool io.Closer // nil unless the web page has connections of its own
}

type brokerAdapter struct {
	from   config.Fingerprint
	client relay.Broker
}

// newAdapters returns the adapters of cfg, and reuses the previous ones that fit. It connects to nothing.
// The error lists all problems, each with its path.
func (a Assembler) newAdapters(cfg *config.Config, previous *adapters) (*adapters, error) {
	next := &adapters{Cfg: cfg, schemas: a.Schemas, Databases: map[string]*databaseAdapter{}, Brokers: map[string]*brokerAdapter{}}
	next.targets = a.targetsOf(cfg)
	problems := &config.Problems{}
	if len(cfg.Databases) == 0 {
		problems.Add("databases", "none (name one with --database URL, or in postrider.yaml)")
	}
	if len(cfg.Brokers) == 0 && len(cfg.Routes) == 0 { // routes without a broker drop their events
		problems.Add("brokers", "none (name one with --broker URL, with POSTRIDER_BROKER, or in postrider.yaml)")
	}
	options := plugins.StoreOptions{PublishTimeout: time.Duration(cfg.Relay.PublishTimeout), Lease: time.Duration(cfg.Relay.Lease), Remember: a.Conn.Remember}
	options.Delivers, options.Application = true, a.Application
	if a.Application != nil && len(cfg.Databases) > 1 { // its current schema is that of only one
		options.Application = &schemachoice.Application{Writers: a.Application.Writers}
	}
	for i, d := range cfg.Databases {
		if old, from := previous.Databases[d.Name], d.Fingerprint(); old != nil && old.from.Equal(from) {
			next.Databases[d.Name] = old
		} else if store, err := plugins.NewStore(d, options); err != nil {
			addAll(problems, fmt.Sprintf("databases[%d]", i), err)
		} else {
			next.Databases[d.Name] = &databaseAdapter{from: from, store: store}
		}
	}
	for i, b := range cfg.Brokers {
		if old, from := previous.Brokers[b.Name], b.Fingerprint(); old != nil && old.from.Equal(from) {
			next.Brokers[b.Name] = old
		} else if client, err := a.newBroker(b); err != nil {
			addAll(problems, fmt.Sprintf("brokers[%d]", i), err)
		} else {
			next.Brokers[b.Name] = &brokerAdapter{from: from, client: client}
		}
	}
	if err := problems.Err(); err != nil {
		next.closeExcept(previous)
		return nil, err
	}
	return next, nil
}

func (a Assembler) newBroker(b config.Broker) (relay.Broker, error) {
	if a.Stream != nil && b.Name == "default" {
		return a.Stream, nil
	}
	return plugins.NewBroker(b, a.Stdout)
}

func (a Assembler) targetsOf(cfg *config.Config) map[string]relay.Target {
	targets := map[string]relay.Target{}
	for _, b := range cfg.Brokers {
		targets[b.Name] = plugins.TargetOf(b)
	}
	if a.Handler != "" {
		targets["default"] = relay.Target{Handler: a.Handler}
	}
	return targets
}

// engineConfig translates the configuration for package relay.
func (a *adapters) engineConfig() relay.Config {
	cfg := a.Cfg
	rc := relay.Config{
		Brokers:        map[string]relay.Broker{},
		Targets:        a.targets,
		ConfirmMove:    cfg.Relay.ConfirmMove,
		Lease:          time.Duration(cfg.Relay.Lease),
		PublishTimeout: time.Duration(cfg.Relay.ChosenPublishTimeout()),
		DrainTimeout:   time.Duration(cfg.Relay.DrainTimeout),
		Memory:         int64(cfg.Relay.Memory),
		Active:         cfg.Relay.Active,
		MaxRate:        cfg.Relay.MaxRate,
		PlainKeys:      cfg.Log.Keys == "plain",
	}
	for _, d := range cfg.Databases {
		rc.Databases = append(rc.Databases, a.engineDatabase(d))
	}
	for name, b := range a.Brokers {
		rc.Brokers[name] = b.client
	}
	for _, r := range cfg.Routes {
		route := a.engineRoute(r.Sending, r.Disposal)
		route.Topic, route.Database, route.Schema = r.Topic, r.Database, r.Schema
		for _, b := range r.Branches {
			route.Branches = append(route.Branches, relay.Branch{
				Name: b.Name, Type: b.Type, WhenHeaders: b.WhenHeaders, Retired: b.Retired, Route: a.engineRoute(b.Sending, b.Disposal),
			})
		}
		rc.Routes = append(rc.Routes, route)
	}
	return rc
}

// engineRoute translates the settings that a route and a branch share.
func (a *adapters) engineRoute(s config.Sending, d config.Disposal) relay.Route {
	return relay.Route{
		Broker: s.Broker, Destination: s.Destination, Format: s.Format, Source: s.Source, Headers: s.Headers,
		OnFailure: s.OnFailure, MaxAttempts: s.MaxAttempts, MaxCrashes: s.Policy().MaxCrashes, Resolve: s.Resolve,
		Retry:       relay.Retry{First: time.Duration(s.Retry.First), Factor: s.Retry.Factor, Longest: time.Duration(s.Retry.Longest)},
		ExpireAfter: time.Duration(s.ExpireAfter),
		Serializer:  a.schemas.Serializer(s.Avro),
		Drop:        d.Drop, Formerly: d.Formerly,
	}
}

func (a *adapters) engineDatabase(d config.Database) relay.Database {
	return relay.Database{
		Name: d.Name, Store: a.Databases[d.Name].store, Read: d.Read, Claim: d.Claim,
		PollInterval: time.Duration(d.PollInterval), SweepInterval: time.Duration(d.SweepInterval),
		Linger: lingerOf(d),
		Batch:  d.Batch, WhenFull: d.WhenFull, OnError: d.OnError, DiskBudget: int64(d.DiskBudget),
	}
}

// closeExcept closes the adapters that kept does not share.
func (a *adapters) closeExcept(kept *adapters) {
	ctx, cancel := context.WithTimeout(context.Background(), connect.CloseTimeout)
	defer cancel()
	var closing sync.WaitGroup
	for name, b := range a.Brokers {
		if kept.Brokers[name] != b {
			closing.Go(func() { b.client.Close(ctx) }) //nolint:errcheck // nothing is in flight
		}
	}
	for name, d := range a.Databases {
		if kept.Databases[name] != d {
			closing.Go(d.close)
		}
	}
	go func() { closing.Wait(); cancel() }()
	<-ctx.Done()
}

func (d *databaseAdapter) close() {
	if d.pagePool != nil {
		d.pagePool.Close() //nolint:errcheck // an interrupted operation can be continued
	}
	d.store.Close() //nolint:errcheck // all outcomes are recorded
}

// lingerOf returns a database's linger in the form of relay.Database.Linger.
func lingerOf(d config.Database) time.Duration {
	if !d.LingerIsSet() {
		return 0
	}
	return cmp.Or(time.Duration(d.Linger), relay.NoLinger)
}
