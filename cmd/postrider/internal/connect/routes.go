package connect

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/exit"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/contract/destination"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/wire"
)

// ConfiguredNames returns the names of the routes that may take events of a database. An operator
// can use them before a relay has, and pause a branch before it starts.
func ConfiguredNames(cfg *config.Config, d config.Database) (all []selfreport.RouteNames) {
	database, _, _ := strings.Cut(d.Name, "/") // without the schema of a pattern
	for _, r := range cfg.Routes {
		if !r.Serves(database) || r.Schema != "" && d.Hub == "" {
			continue
		}
		names := selfreport.RouteNames{Topic: r.Topic, Schema: r.Schema}
		for _, b := range r.Branches {
			selective := b.Type != "" || len(b.WhenHeaders) > 0
			names.Exits = append(names.Exits, selfreport.Exit{Name: b.Name, Formerly: b.Formerly, Retired: b.Retired, Selective: selective})
		}
		if names.Exits == nil {
			names.Exits = []selfreport.Exit{{Formerly: r.Formerly}}
		}
		all = append(all, names)
	}
	return all
}

// RoutedBy returns nil for a configuration without routes. The topics of a pattern begin with their schema.
func RoutedBy(cfg *config.Config, d config.Database) inspect.Routed {
	if len(cfg.Routes) == 0 {
		return nil
	}
	d.Name, _, _ = strings.Cut(d.Name, "/") // without the schema of a pattern
	return func(topic, branch string) bool {
		if !d.IsPattern() {
			return routes(cfg, d, topic, branch)
		}
		schema, topic := naming.SplitTopic(topic)
		return routes(cfg, d.WithSchema(schema), topic, branch)
	}
}

// routes reports whether the configuration delivers a topic of a database, or its copies for a branch.
func routes(cfg *config.Config, d config.Database, topic, branch string) bool {
	i := slices.IndexFunc(cfg.Routes, func(r config.Route) bool { return r.Takes(topic, d) })
	if i < 0 || branch == "" {
		return i >= 0
	}
	return slices.Contains(cfg.Routes[i].Formerly, branch) ||
		slices.ContainsFunc(cfg.Routes[i].Branches, func(b config.Branch) bool { return b.Name == branch || slices.Contains(b.Formerly, branch) })
}

// CheckBranch refuses a branch that none of the databases has. A database that cannot be read is
// the error only if no other has the branch.
func (c Connector) CheckBranch(ctx context.Context, databases []config.Database, cfg *config.Config, topic, branch string) (unread error) {
	if branch == "" {
		return nil
	}
	var known operate.Branches
	for _, d := range databases {
		found := false
		err := c.WithOutbox(ctx, d, func(o operate.Outbox) error {
			o.Configure(d.Hub, ConfiguredNames(cfg, d))
			branches, err := o.Branches(ctx)
			if err != nil {
				return err
			}
			known = append(known, branches...)
			err = o.CheckBranch(ctx, topic, branch)
			if _, unknown := errors.AsType[operate.Refusal](err); unknown {
				return nil
			}
			found = err == nil
			return err
		})
		if found {
			return nil
		}
		if err != nil {
			unread = err
		}
	}
	if unread != nil {
		return unread
	}
	return exit.Mistake(known.Check(topic, branch))
}

// Configure gives an outbox the routes of the configuration.
func Configure(o *operate.Outbox, cfg *config.Config, d config.Database) {
	o.Configure(d.Hub, ConfiguredNames(cfg, d))
	o.UseRoutes(DestinationRoutes(cfg, d))
	if o.HasHistoryTable() {
		o.UseRetention(time.Duration(d.Retention))
	}
}

// DestinationRoutes returns the routes and branches that may take events of a database.
func DestinationRoutes(cfg *config.Config, d config.Database) (all []destination.Route) {
	database, _, _ := strings.Cut(d.Name, "/") // without the schema of a pattern
	for _, r := range cfg.Routes {
		if !r.Serves(database) || r.Schema != "" && d.Hub == "" {
			continue
		}
		add := func(name string, s config.Sending, disposal config.Disposal) {
			route := destination.Route{Topic: r.Topic, Schema: r.Schema, Database: database, Branches: append([]string{name}, disposal.Formerly...)}
			if !disposal.Drop {
				addBroker(&route, cfg, s)
			}
			all = append(all, route)
		}
		for _, b := range r.Branches {
			add(b.Name, b.Sending, b.Disposal)
		}
		if len(r.Branches) == 0 {
			add("", r.Sending, r.Disposal)
		}
	}
	return all
}

// addBroker completes a route that sends. Its broker only makes names, so it is closed at once.
func addBroker(route *destination.Route, cfg *config.Config, s config.Sending) {
	i := slices.IndexFunc(cfg.Brokers, func(b config.Broker) bool { return b.Name == s.Broker })
	if i < 0 {
		return
	}
	b := cfg.Brokers[i]
	route.Broker, route.Headers, route.PlainKeys = b.Name, s.Headers, cfg.Log.Keys == "plain"
	route.Template, _ = wire.ParseTemplate(cmp.Or(s.Destination, wire.DefaultDestination(s.Format))) // nil if a relay would refuse it
	route.Webhook = plugins.TargetOf(b).Kind == operate.WebhookKind
	route.Adapter = sync.OnceValue(func() any {
		client, err := plugins.NewBroker(b, io.Discard)
		if err != nil {
			return nil
		}
		client.Close(context.Background()) //nolint:errcheck // it has not connected
		return client
	})
}

// EventSources returns the CloudEvents sources that the events of a database can have.
func EventSources(database string, targets []config.Target) ([]string, error) {
	encoder, err := wire.New(wire.CloudEvents, "")
	if err != nil {
		return nil, err
	}
	sample, err := encoder.Encode(&wire.Event{Database: database, Identity: "id", Topic: "topic"})
	if err != nil {
		return nil, err
	}
	sources := []string{sample.Headers["ce-source"]}
	for _, r := range targets {
		if r.Source != "" && r.Route.Serves(database) {
			sources = append(sources, r.Source)
		}
	}
	return sources, nil
}
