package admin

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/contract/destination"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/servicedb"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// Outbox is the page's way to the tables of one of the relay's databases.
type Outbox struct {
	// Database is the very one that the relay was given. Required. For the relay of a
	// postrider.Service, its name is enough, and the other fields default to those of the service.
	Database relay.Database
	// DB reaches the same primary with the relay's rights, through a driver of the
	// caller's choice, who also closes it. It may be the application's own pool. SQLite's
	// transactions must be immediate (_txlock=immediate). Required for a SQL database,
	// and not used for a store that needs no SQL, such as that of relay/memory.
	DB *sql.DB
	// Dialect is the database's. Required with DB.
	Dialect outbox.Dialect
	// Names are those of our tables, as the store has them. Default: the usual ones.
	Names outbox.Names
	// Hub is required where Names.Schema is a pattern: the schema of the leases.
	Hub string
	// Lease is the relay's Config.Lease. The page marks a relay as silent after half of it, and
	// the database ends the page's transactions within it if this process goes silent.
	// Default: no relay is marked, and transactions go by the default lease.
	Lease time.Duration
}

// withService adds the outbox of a postrider.Service, or completes an entry that only names it.
func withService(r Relay, given []Outbox) []Outbox {
	own := servicedb.Of[relay.Database](r)
	if own == nil {
		return given
	}
	all := slices.Clone(given)
	at := slices.IndexFunc(all, func(o Outbox) bool { return o.Database.Name == own.Database.Name })
	if at < 0 {
		at, all = len(all), append(all, Outbox{})
	}
	if o := &all[at]; o.Database.Store == nil {
		o.Database, o.Dialect, o.Names, o.Lease = own.Database, own.Dialect, cmp.Or(o.Names, own.Names), cmp.Or(o.Lease, own.Lease)
		if o.DB == nil {
			o.DB = own.DB()
		}
	}
	return all
}

// source is an outbox of a server.
type source struct {
	Outbox
	turn chan struct{} // held by the request that searches
	// recent caches the newest deliveries while somebody looks at the overview.
	recent *recentDeliveries
}

// operableStore is a store that provides the operators' backend itself.
type operableStore interface{ OperatorBackend() operate.Backend }

var errNoTables = failure{http.StatusNotFound, "the page knows no tables of this database", "check its name; an application lists it, with Database and DB, in admin.Config.Outboxes"}

// adoptedStore is the store of a table that is not ours.
type adoptedStore interface {
	OperateOver(db *sql.DB, competing bool) (operate.Outbox, error)
	Table() string
}

// operatorSession is the tables of one schema, as the commands have them.
type operatorSession struct {
	operate.Outbox
	inspect inspect.Outbox
	source  *source
	scope   advice.Scope // selects the outbox in a command
}

// session takes the schema of a pattern, in which "" is the hub; else "".
func (o *source) session(schema string) (d operatorSession, err error) {
	if o == nil || o.Database.Store == nil {
		return d, errNoTables
	}
	if schema != "" && (o.Hub == "" || schema != o.Hub && !naming.MatchTopic(o.Names.Schema, schema)) {
		return d, failure{http.StatusNotFound, "the relay does not serve this schema", "name one that matches the database's pattern"}
	}
	backend, err := o.backend(schema)
	if err != nil {
		return d, err
	}
	return operatorSession{
		Outbox:  operate.New(backend.WithLease(cmp.Or(o.Lease, silence.DefaultLease)), o.Database.Claim == relay.ClaimCompeting),
		inspect: inspect.Outbox{Backend: backend, Hub: o.Hub, Lease: o.Lease},
		source:  o,
	}, nil
}

func (o *source) names(schema string) outbox.Names {
	names := o.Names
	names.Schema = cmp.Or(schema, o.Hub, names.Schema)
	return names.WithDefaults(o.Dialect)
}

// backend returns the store's own backend if it has one, and otherwise that of DB.
func (o *source) backend(schema string) (operate.Backend, error) {
	names := o.names(schema)
	if store, ok := o.Database.Store.(operableStore); ok {
		if o.Hub != "" {
			return store.OperatorBackend().InSchema(names.Schema), nil
		}
		return store.OperatorBackend(), nil
	}
	if o.DB == nil {
		return nil, errNoTables
	}
	if err := names.Validate(o.Dialect); err != nil {
		return nil, failure{http.StatusBadRequest, err.Error(), "check the dialect, and the names of schema and tables"}
	}
	if theirs, ok := o.Database.Store.(adoptedStore); ok {
		table, err := theirs.OperateOver(o.DB, o.Database.Claim == relay.ClaimCompeting)
		return table.Backend, err
	}
	return sqlops.New(o.DB, o.Dialect, names), nil
}

// withOutbox gives an answer the tables that its request names.
func (s *Server) withOutbox(next answerFunc) answerFunc {
	return func(ctx context.Context, r request) (_ any, err error) {
		if r.outbox, err = s.inventory.Load().outbox(r.Get("database")).session(r.Get("schema")); err != nil {
			return nil, err
		}
		r.outbox.Configure(r.outbox.inspect.Hub, s.configuredNames(r.Get("database")))
		r.outbox.inspect.Routes = destination.RoutesOf(s.relay, r.Get("database"))
		r.outbox.UseRoutes(r.outbox.inspect.Routes)
		if schema := r.Get("schema"); schema != "" {
			r.outbox.scope.Only = r.Get("database") + "/" + schema
		} else if len(s.inventory.Load().sources) > 1 {
			r.outbox.scope.Only = r.Get("database")
		}
		value, err := next(ctx, r)
		if schema := r.Get("schema"); err != nil && schema != "" {
			if all, listErr := r.outbox.source.schemas(ctx); listErr == nil && !slices.Contains(all, schema) {
				return nil, failure{http.StatusNotFound, fmt.Sprintf("there is no schema %q", schema), "choose one from the list under Schema"}
			}
		}
		return value, err
	}
}

// schemas answers with the schemas that match a database's pattern, and its hub.
func (s *Server) schemas(ctx context.Context, r request) (any, error) {
	all, err := s.inventory.Load().outbox(r.Get("database")).schemas(ctx)
	return object{"schemas": list(all)}, err
}

func (o *source) schemas(ctx context.Context) ([]string, error) {
	if o == nil || o.DB == nil || o.Hub == "" {
		return nil, errNoTables
	}
	all, err := sqlops.New(o.DB, o.Dialect, o.names("")).Schemas(ctx)
	return slices.DeleteFunc(all, func(schema string) bool { return schema != o.Hub && !naming.MatchTopic(o.Names.Schema, schema) }), err
}

// searching is withOutbox for what may read a whole table. Such requests take turns, so that
// in an incident, when everybody looks, the database has one more query and not twenty.
func (s *Server) searching(next answerFunc) answerFunc {
	return s.withOutbox(func(ctx context.Context, r request) (any, error) {
		turn := r.outbox.source.turn
		select {
		case turn <- struct{}{}:
			defer func() { <-turn }()
			return next(ctx, r)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	})
}

// inventory is the outboxes and brokers that the page knows. It is replaced, never changed.
type inventory struct {
	sources    []*source // in the order of the configuration
	byName     map[string]*source
	brokerURLs map[string]string
}

// Reload replaces [Config].Outboxes and [Config].BrokerURLs after a reload of the relay. An outbox
// with the same name and DB as before keeps its charts. Calls must not overlap.
func (s *Server) Reload(outboxes []Outbox, brokerURLs map[string]string) {
	old := s.inventory.Load()
	gone := maps.Clone(old.byName)
	next := &inventory{byName: map[string]*source{}, brokerURLs: maps.Clone(brokerURLs)}
	for _, o := range withService(s.relay, outboxes) {
		name, src := o.Database.Name, &source{Outbox: o, turn: make(chan struct{}, 1), recent: newRecentDeliveries()}
		if before := old.byName[name]; before != nil && before.DB == o.DB {
			src.turn, src.recent = before.turn, before.recent
			delete(gone, name)
		}
		next.sources, next.byName[name] = append(next.sources, src), src
	}
	s.inventory.Store(next)
	for name := range gone {
		s.monitor.forget(name)
		s.health.ready.Store(false) // it may have been the only database that was reached
	}
}

// outbox returns the outbox of a database, or nil.
func (i *inventory) outbox(database string) *source { return i.byName[database] }
