package mongobase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/outbox"
)

// DB is one outbox and inbox in a database. It is safe for concurrent use.
type DB struct {
	*mongo.Database
	Collections
	incarnations sync.Map             // for [DB.Into], by the names of collections
	routed       atomic.Pointer[bool] // nil until a server has answered hello
	closed       chan struct{}
	closing      sync.Once
}

// Options are the choices of [Connect].
type Options struct {
	// Names are the names of the collections. Schema, if set, replaces the URL's database.
	Names outbox.Names
	// ConnectTimeout bounds the wait for a primary and for a connection, unless the URL sets
	// serverSelectionTimeoutMS and connectTimeoutMS. Default 5s.
	ConnectTimeout time.Duration
	// NoRetries keeps the driver from repeating a command that failed.
	NoRetries bool
	// MaxIdle, if set, makes a client that holds few connections. It closes those that were unused
	// for this long, and monitors each server over one connection in place of two.
	MaxIdle time.Duration
	// MaxConns caps the connections to one server, apart from monitoring. 0 is the driver's default.
	MaxConns int
}

// Connect makes a client, which connects when it is used. Only a mongodb+srv URL makes it wait,
// for DNS. Whatever the URL says, the client reads from the primary with read concern majority,
// writes with write concern majority, and takes its timeouts from the contexts of its calls.
func Connect(ctx context.Context, url string, o Options) (*DB, error) {
	database, err := DatabaseOf(url, o.Names.Schema)
	if err = errors.Join(err, CheckNames(o.Names)); err != nil {
		return nil, errclass.Misconfigured(err)
	}
	parsed := make(chan *options.ClientOptions, 1)
	go func() { parsed <- options.Client().ApplyURI(forDriver(url, false)) }() // its DNS queries take no context
	var settings *options.ClientOptions
	select {
	case settings = <-parsed:
	case <-ctx.Done():
		return nil, fmt.Errorf("look up the servers of the URL: %w", ctx.Err())
	}
	setTimeouts(settings, cmp.Or(o.ConnectTimeout, 5*time.Second))
	settings.AppName = cmp.Or(settings.AppName, new("postrider"))
	// The URL is often the application's. A change stream would occupy a pool of one connection.
	settings.Timeout, settings.MinPoolSize, settings.MaxPoolSize = nil, nil, nil
	settings.SetReadPreference(readpref.Primary()).SetReadConcern(readconcern.Majority()).SetWriteConcern(durable())
	if o.MaxIdle > 0 {
		settings.MaxConnIdleTime = &o.MaxIdle
		settings.ServerMonitoringMode = cmp.Or(settings.ServerMonitoringMode, new(options.ServerMonitoringModePoll))
	}
	if o.MaxConns > 0 {
		settings.SetMaxPoolSize(uint64(o.MaxConns))
	}
	if o.NoRetries {
		settings.SetRetryReads(false).SetRetryWrites(false)
	}
	client, err := mongo.Connect(settings)
	if err != nil {
		return nil, errclass.Hint(err, "check the URL's host name, and the files that it names")
	}
	return On(client.Database(database), o.Names), nil
}

// setTimeouts fills in the times that the URL has left out.
//
// The driver can miss a primary that it discovers just as a call begins to wait for one. That call
// continues only after the next heartbeat, which must therefore come before its timeout.
func setTimeouts(settings *options.ClientOptions, wait time.Duration) {
	const shortestHeartbeat, usualHeartbeat = 500 * time.Millisecond, 10 * time.Second // the driver's
	settings.ConnectTimeout = cmp.Or(settings.ConnectTimeout, &wait)
	settings.ServerSelectionTimeout = cmp.Or(settings.ServerSelectionTimeout, &wait)
	heartbeat := min(max(*settings.ServerSelectionTimeout/2, shortestHeartbeat), usualHeartbeat)
	settings.HeartbeatInterval = cmp.Or(settings.HeartbeatInterval, &heartbeat)
}

// On returns the outbox in a database of the caller's client.
func On(db *mongo.Database, names outbox.Names) *DB {
	safe := options.Database().SetReadPreference(readpref.Primary()).SetReadConcern(readconcern.Majority()).SetWriteConcern(durable())
	db = db.Client().Database(db.Name(), safe)
	return &DB{Database: db, Collections: collectionsOf(db, names), closed: make(chan struct{})}
}

func durable() *writeconcern.WriteConcern {
	return &writeconcern.WriteConcern{W: "majority", Journal: new(true)}
}

// Close disconnects the client. It gives the server a moment to end the client's sessions.
func (db *DB) Close() error {
	db.closing.Do(func() { close(db.closed) })
	ctx, cancel := context.WithTimeout(context.Background(), 250*time.Millisecond)
	defer cancel()
	if err := db.Client().Disconnect(ctx); !errors.Is(err, mongo.ErrClientDisconnected) {
		return err
	}
	return nil
}

// Server is what a primary says of itself.
type Server struct {
	// Version is as in "8.0.23".
	Version string
	// Members counts the members that can become the primary or hold data, Arbiters the others.
	// A router tells neither.
	Members, Arbiters int
	// NoMajority says that the primary has writes which do not reach a majority.
	NoMajority bool
	// Hosts are the addresses of the members that can become the primary.
	Hosts []string
}

// oldestWire is the version of the wire protocol of MongoDB 7.0.
const oldestWire = 21

type hello struct {
	SetName   string    `bson:"setName"`
	Message   string    `bson:"msg"`
	Ghost     bool      `bson:"isreplicaset"`
	Writable  bool      `bson:"isWritablePrimary"`
	Wire      int       `bson:"maxWireVersion"`
	Hosts     []string  `bson:"hosts"`
	Passives  []string  `bson:"passives"`
	Arbiters  []string  `bson:"arbiters"`
	LocalTime time.Time `bson:"localTime"`
	LastWrite lastWrite `bson:"lastWrite"`
	Topology  struct {
		Process bson.ObjectID `bson:"processId"`
	} `bson:"topologyVersion"`
}

func (db *DB) hello(ctx context.Context) (h hello, err error) {
	err = db.RunCommand(ctx, bson.D{{Key: "hello", Value: 1}}).Decode(&h)
	if err == nil {
		db.routed.Store(new(h.isRouter()))
	}
	return h, err
}

func (h hello) isRouter() bool { return h.Message == RouterMessage }

// Now returns the time of the primary's clock, or of a router's.
func (db *DB) Now(ctx context.Context) (time.Time, error) {
	h, err := db.hello(ctx)
	return h.LocalTime, err
}

// User returns who has logged in, as USER@DATABASE, or "" on a server without logins.
func (db *DB) User(ctx context.Context) (string, error) {
	var status struct {
		Info struct {
			Users []struct{ User, DB string } `bson:"authenticatedUsers"`
		} `bson:"authInfo"`
	}
	err := db.RunCommand(ctx, bson.M{"connectionStatus": 1}).Decode(&status)
	if err != nil || len(status.Info.Users) == 0 {
		return "", err
	}
	return status.Info.Users[0].User + "@" + status.Info.Users[0].DB, nil
}

// Server describes the server. It returns a [errclass.Misconfigured] error for a standalone server
// and a version before 7.0.
func (db *DB) Server(ctx context.Context) (Server, error) {
	h, err := db.hello(ctx)
	if err == nil {
		err = h.unfit()
	}
	if err != nil {
		return Server{}, err
	}
	var build struct {
		Version string `bson:"version"`
	}
	err = db.RunCommand(ctx, bson.D{{Key: "buildInfo", Value: 1}}).Decode(&build)
	return Server{
		Version: build.Version, Members: len(h.Hosts) + len(h.Passives), Arbiters: len(h.Arbiters), NoMajority: h.LastWrite.lacksMajority(h.LocalTime),
		Hosts: h.Hosts,
	}, err
}

func (h hello) unfit() error {
	switch {
	case h.SetName == "" && !h.Ghost && !h.isRouter():
		return refuse("restart mongod with --replSet rs0 and run rs.initiate() once; one member is enough",
			"the server is standalone, and transactions, snapshots and change streams need a replica set")
	case h.Wire < oldestWire:
		return refuse("upgrade to MongoDB 7.0 or later", "the server is older than MongoDB 7.0")
	case h.Ghost:
		return errclass.Hint(errNotPrimary, notInitiated.hint)
	case !h.Writable:
		return errNotPrimary
	}
	return nil
}

// All decodes the documents of a cursor. It takes the error of the query too, and returns it if it is set.
func All[T any](ctx context.Context, cursor *mongo.Cursor, err error) (docs []T, _ error) {
	if err == nil {
		err = cursor.All(ctx, &docs)
	}
	return docs, err
}
