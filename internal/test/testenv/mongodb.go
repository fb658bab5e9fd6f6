//go:build unix

package testenv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
)

// MongoDBServer is a running mongod. Unless its configuration says otherwise, it is the only
// member of a replica set, and needs no login. It accepts configureFailPoint.
type MongoDBServer struct {
	server
	admin url.URL // the superuser's URL, without a database
	set   string  // the name of its replica set
}

// MongoDBConfig describes a private server.
type MongoDBConfig struct {
	// Standalone leaves the server out of any replica set.
	Standalone bool
	// Auth requires a login. The superuser is "admin" with [Password].
	Auth bool
	// Options are added to the command line.
	Options []string

	set string // replaces mongoSetName
}

// mongoSetName is the name of every replica set outside a sharded cluster.
const mongoSetName = "rs0"

var mongoDB = &kind[*MongoDBServer]{
	name: "MongoDB", env: "POSTRIDER_TEST_MONGODB",
	program: "mongod " + MongoDBVersion(), install: `run "make deps AREA=mongodb" ("make soak-deps" for an older version)`,
	find: findMongoDB,
	given: func(given string) (*MongoDBServer, error) {
		u, err := url.Parse(given)
		if err != nil {
			return nil, fmt.Errorf("POSTRIDER_TEST_MONGODB: %w", err)
		}
		return &MongoDBServer{server: server{name: "MongoDB"}, admin: *u}, nil
	},
	make: func() (*MongoDBServer, error) { return newMongoDB(MongoDBConfig{}) },
}

// MongoDB returns the server that tests share, or the one that
// POSTRIDER_TEST_MONGODB names. Take a database from it and leave everything else alone.
func MongoDB(t testing.TB) *MongoDBServer {
	t.Helper()
	return mongoDB.shared(t)
}

// StartMongoDB starts a server for this test alone; it is gone after the test.
func StartMongoDB(t testing.TB, cfg MongoDBConfig) *MongoDBServer {
	t.Helper()
	mongoDB.need(t)
	s, err := newMongoDB(cfg)
	return mongoDB.private(t, s, err)
}

// MongoDBVersion returns the version of MongoDB that this run tests: that of
// POSTRIDER_TEST_MONGODB_VERSION ("7" or "7.0.34"), or else the current one.
func MongoDBVersion() string {
	return cmp.Or(os.Getenv("POSTRIDER_TEST_MONGODB_VERSION"), currentMongoDB)
}

func findMongoDB() (string, error) {
	for _, pattern := range []string{MongoDBVersion(), MongoDBVersion() + ".*"} {
		if found, _ := filepath.Glob(inCache("mongodb", pattern, "bin", "mongod")); len(found) > 0 {
			return found[len(found)-1], nil
		}
	}
	return "", fmt.Errorf("no MongoDB %s in the cache", MongoDBVersion())
}

// newMongoDB makes a server that initiates its own replica set at its first start.
func newMongoDB(cfg MongoDBConfig) (*MongoDBServer, error) {
	s, err := newMongod(cfg)
	if err != nil {
		return nil, err
	}
	anonymous := &MongoDBServer{server: server{proc: s.proc}, admin: s.admin}
	anonymous.admin.User = nil
	initiated, hasUser := cfg.Standalone, !cfg.Auth
	s.ready = func() error {
		if !initiated {
			if err := anonymous.initiate(nil, s); err != nil {
				return err
			}
			initiated = true
		}
		if err := anonymous.writable(); err != nil || hasUser {
			return err
		}
		// A server without users lets a client on the loopback create the first one.
		err := anonymous.run("admin", bson.D{{Key: "createUser", Value: "admin"}, {Key: "pwd", Value: Password}, {Key: "roles", Value: bson.A{"root"}}}, nil)
		hasUser = err == nil
		return err
	}
	return s, nil
}

// newMongod makes a server that is ready as soon as it answers.
func newMongod(cfg MongoDBConfig) (*MongoDBServer, error) {
	bin, err := findMongoDB()
	if err != nil {
		return nil, err
	}
	dir, err := newDir("mongodb")
	if err != nil {
		return nil, err
	}
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	s := &MongoDBServer{admin: url.URL{Scheme: "mongodb", Host: loopback(port), Path: "/"}, set: cmp.Or(cfg.set, mongoSetName)}
	args := []string{
		bin, "--dbpath", dir, "--port", strconv.Itoa(port), "--bind_ip", "127.0.0.1", "--nounixsocket", "--quiet",
		"--wiredTigerCacheSizeGB", "1", "--setParameter", "enableTestCommands=1",
		"--setParameter", "diagnosticDataCollectionEnabled=false",
	}
	if !cfg.Standalone {
		args = append(args, "--replSet", s.set, "--oplogSize", "256",
			"--setParameter", "shutdownTimeoutMillisForSignaledShutdown=0")
	}
	if cfg.Auth {
		key := filepath.Join(dir, "key")
		if err := writeFile(key, "postridertestkey", 0o600); err != nil {
			return nil, err
		}
		args = append(args, "--keyFile", key)
		s.admin.User, s.admin.RawQuery = url.UserPassword("admin", Password), "authSource=admin"
	}
	s.server = server{
		name: "MongoDB", proc: &process{dir: dir, args: append(args, cfg.Options...)},
		ready: func() error { return s.run("admin", bson.D{{Key: "ping", Value: 1}}, nil) },
		quit:  syscall.SIGTERM, last: syscall.SIGKILL,
	}
	return s, nil
}

// initiate makes a replica set of the members, of which s is one.
func (s *MongoDBServer) initiate(settings bson.M, members ...*MongoDBServer) error {
	var list bson.A
	for i, m := range members {
		list = append(list, bson.M{"_id": i, "host": m.Addr()})
	}
	config := bson.M{"_id": members[0].set, "members": list}
	if settings != nil {
		config["settings"] = settings
	}
	err := s.run("admin", bson.D{{Key: "replSetInitiate", Value: config}}, nil)
	const alreadyInitialized = 23
	if e, ok := errors.AsType[mongo.CommandError](err); ok && e.Code == alreadyInitialized {
		return nil
	}
	return err
}

// writable returns nil if the server accepts writes.
func (s *MongoDBServer) writable() error {
	var hello struct {
		Writable bool `bson:"isWritablePrimary"`
	}
	if err := s.run("admin", bson.D{{Key: "hello", Value: 1}}, &hello); err != nil || hello.Writable {
		return err
	}
	return errors.New("not the primary")
}

// Addr is the server's host:port.
func (s *MongoDBServer) Addr() string { return s.admin.Host }

// URL is the URL of database db for a user of that database, with [Password]. An empty user
// means the superuser. A URL for a [Proxy] also needs directConnection=true, or the driver
// connects to the address that the server announces.
func (s *MongoDBServer) URL(user, db string) string {
	u := s.admin
	u.Path = "/" + db
	if user != "" {
		u.User, u.RawQuery = url.UserPassword(user, Password), ""
	}
	return u.String()
}

// Database returns the superuser's URL of a new, empty database. On the shared server it is
// dropped after the test.
func (s *MongoDBServer) Database(t testing.TB) string {
	t.Helper()
	name := "test_" + unique()
	if s.tb == nil {
		t.Cleanup(func() {
			if err := s.run(name, bson.D{{Key: "dropDatabase", Value: 1}}, nil); err != nil {
				t.Logf("database %s stays: %v", name, err)
			}
		})
	}
	return s.URL("", name)
}

// Run runs a command in a database, as the superuser on a connection of its own.
func (s *MongoDBServer) Run(t testing.TB, db string, command bson.D) bson.Raw {
	t.Helper()
	var reply bson.Raw
	if err := s.run(db, command, &reply); err != nil {
		t.Fatalf("run %s: %v", command[0].Key, err)
	}
	return reply
}

// run keeps no client, because its goroutines would look like a leak to other tests.
func (s *MongoDBServer) run(db string, command bson.D, reply any) error {
	settings := options.Client().ApplyURI(s.admin.String())
	if s.proc != nil { // not a server that the environment names
		probe, err := net.Dial("tcp", s.Addr()) // the driver would wait half a second before it tries again
		if err != nil {
			return err
		}
		_ = probe.Close()
		settings.SetDirect(true).SetServerSelectionTimeout(10 * time.Second).SetHeartbeatInterval(2 * time.Second)
	}
	client, err := mongo.Connect(settings)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	defer client.Disconnect(ctx) //nolint:errcheck // the answer has come
	result := client.Database(db).RunCommand(ctx, command)
	if reply == nil {
		return result.Err()
	}
	return result.Decode(reply)
}
