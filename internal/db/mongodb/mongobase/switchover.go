package mongobase

import (
	"context"
	"encoding/hex"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/db/switchover"
)

// Track adds a client of [Connect] to t. The driver follows elections, but stays with its replica
// set when the URL or its DNS records name another. The tracker then calls forget and closes the client.
func (db *DB) Track(t *switchover.Tracker, forget func()) {
	t.Add(Link(db, func() { forget(); _ = db.Close() }))
}

// Link describes a client of [Connect] for a tracker, which calls end when it leaves the client's server.
func Link(db *DB, end func()) switchover.Link {
	return switchover.Link{Identify: probe{db}.Identify, Closed: db.closed, End: end}
}

// Probe returns a client as a tracker's probe, which calls release in place of closing it.
func Probe(db *DB, release func()) switchover.Probe { return lent{probe{db}, release} }

type lent struct {
	probe
	release func()
}

func (l lent) Close() { l.release() }

// Dialer returns the function with which a tracker opens its probes.
func Dialer(connect func(context.Context) (*DB, error)) func(context.Context) (switchover.Probe, error) {
	return func(ctx context.Context) (switchover.Probe, error) {
		db, err := connect(ctx)
		if err != nil {
			return nil, err
		}
		return probe{db}, nil
	}
}

// Router returns the function for [switchover.Tracker.Sharing]. The hosts and the options select the server.
func Router(url func(context.Context) (string, error)) func(context.Context) switchover.Route {
	return func(ctx context.Context) switchover.Route {
		text, err := url(ctx)
		if err != nil {
			return switchover.Route{} // the probe reports it
		}
		scheme, text, _ := strings.Cut(text, "://")
		authority, text, _ := strings.Cut(text, "/")
		database, query, _ := strings.Cut(text, "?")
		hosts := authority[strings.LastIndex(authority, "@")+1:]
		return switchover.Route{Address: scheme + "://" + hosts + "?" + query, Login: database}
	}
}

type probe struct{ db *DB }

// Identify takes the primary's process for the ID, because a clone has the same set and host names.
func (p probe) Identify(ctx context.Context) (switchover.Server, error) {
	h, err := p.db.hello(ctx)
	if h.isRouter() {
		return p.identifyCluster(ctx)
	}
	slices.Sort(h.Hosts)
	return switchover.Server{ID: h.Topology.Process.Hex(), Name: h.SetName + "/" + strings.Join(h.Hosts, ","), Writable: h.Writable}, err
}

func (p probe) Process(ctx context.Context) string {
	server, err := p.Identify(ctx)
	if err != nil {
		return ""
	}
	return server.ID
}

// identifyCluster takes the outbox's UUID for the ID, because all routers must give the same answer.
func (p probe) identifyCluster(ctx context.Context) (switchover.Server, error) {
	cluster := switchover.Server{ID: switchover.Unidentified, Name: "a sharded cluster", Writable: true}
	found, err := p.db.ListCollectionSpecifications(ctx, bson.M{"name": p.db.Outbox.Name()})
	if err != nil && !HasCode(err, CodeUnauthorized) {
		return switchover.Server{}, err
	}
	if len(found) > 0 && found[0].UUID != nil {
		cluster.ID = hex.EncodeToString(found[0].UUID.Data)
	}
	return cluster, nil
}

func (p probe) Count(ctx context.Context, collection string) (int64, error) {
	return p.db.Collection(collection).CountDocuments(ctx, bson.M{}, options.Count().SetLimit(switchover.MaxCount))
}

func (p probe) Close() { _ = p.db.Close() }
