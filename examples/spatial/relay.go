package main

import (
	"database/sql"
	"errors"
	"net/http"
	"time"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/adopted"
	"github.com/postrider/postrider/store/postgres"
)

// names are those of Postrider's own tables.
var names = outbox.Names{Prefix: "postrider"}

// retention is how long published rows stay: longer than anybody replays here.
const retention = 7 * 24 * time.Hour

// resolve makes the payloads of a batch when it is published. LEFT JOIN: the event of a
// feature that is gone by then is sent too, without a geometry.
const resolve = `SELECT o.id, json_build_object(
	'schema_version', o.schema_version, 'action', o.event_type, 'feature_id', o.feature_id::text,
	'event_version', o.feature_version, 'geometry_version', f.version, 'routing_key', o.routing_key,
	'crs', 'EPSG:4326', 'geometry', geojson_of(f.geom), 'occurred_at', o.created_at)
FROM feature_outbox o LEFT JOIN features f ON f.id = o.feature_id AND NOT f.retired
WHERE o.id = ANY($1)`

// newRelay returns a relay that claims batches of 200, beside any number of others, and
// publishes each event to the subject <stream>.<cell>. Close the store after it has run.
func (s system) newRelay(broker relay.Broker) (*relay.Relay, relay.Store, error) {
	own, err := postgres.New(postgres.Config{URL: s.database, Names: names})
	if err != nil {
		return nil, nil, err
	}
	db, err := sql.Open("pgx", s.database)
	if err != nil {
		return nil, nil, errors.Join(err, own.Close())
	}
	store, err := adopted.New(adopted.Config{
		Own: own, DB: db, Dialect: outbox.Postgres, Names: names, Database: "maps", Table: "feature_outbox",
		Where: located, PublishTimeout: s.timeout, Retention: retention,
		Mapping: adopted.Mapping{
			ID: "id", Topic: "=features", Key: "routing_key", Type: "event_type", Payload: "=resolved",
			CreatedAt: "created_at", Sent: adopted.Sent{Column: "published_at", Prune: adopted.PruneRows},
		},
	})
	if err != nil {
		return nil, nil, errors.Join(err, own.Close(), db.Close())
	}
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{{Name: "maps", Store: store, Claim: relay.ClaimCompeting, Batch: 200, OnError: relay.OnErrorContinue}},
		Brokers:   map[string]relay.Broker{"default": broker},
		Routes:    []relay.Route{{Destination: s.stream + ".{key}", Resolve: resolve}},
		Logger:    s.log,

		PublishTimeout: s.timeout, Lease: 2 * s.timeout,
	})
	if err != nil {
		return nil, nil, errors.Join(err, store.Close())
	}
	return r, store, nil
}

// metrics serves the relay's, also under the names that this system's dashboards have.
func metrics(r *relay.Relay) http.Handler {
	return admin.Handler(r, admin.Config{Aliases: map[string]admin.Alias{
		"outbox_rows_relayed_total":         {Name: "outbox_delivered_total", Labels: map[string]string{"event_type": "type"}},
		"outbox_unpublished_rows":           {Name: "outbox_pending_events"},
		"outbox_oldest_unpublished_seconds": {Name: "outbox_oldest_pending_seconds"},
	}})
}
