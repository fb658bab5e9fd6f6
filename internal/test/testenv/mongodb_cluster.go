//go:build unix

package testenv

import (
	"net/url"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
)

// MongoDBCluster is a private sharded cluster with two shards and two routers. Its balancer is off.
type MongoDBCluster struct {
	Shards  []*MongoDBSet
	Routers []*MongoDBServer
	tb      testing.TB
}

// StartMongoDBCluster starts a cluster for this test alone. The first shard has so many members,
// and the second has one.
func StartMongoDBCluster(t testing.TB, members int) *MongoDBCluster {
	t.Helper()
	const quickResharding = "reshardingMinimumOperationDurationMillis=0"
	c := &MongoDBCluster{tb: t}
	config := startMongoDBSet(t, 1, MongoDBConfig{set: "config", Options: []string{"--configsvr", "--setParameter", quickResharding}}, nil)
	for i, n := range []int{members, 1} {
		// The move of a chunk waits for its old documents to be gone, and for open transactions.
		flags := []string{"--shardsvr", "--setParameter", "orphanCleanupDelaySecs=0", "--setParameter", "migrationLockAcquisitionMaxWaitMS=30000"}
		c.Shards = append(c.Shards, startMongoDBSet(t, n, MongoDBConfig{set: "shard" + strconv.Itoa(i), Options: flags}, nil))
		router, err := newMongos(config)
		c.Routers = append(c.Routers, mongoDB.private(t, router, err))
	}
	for _, shard := range c.Shards {
		c.Admin(bson.D{{Key: "addShard", Value: shard.seedList()}})
	}
	c.Admin(bson.D{{Key: "balancerStop", Value: 1}})
	return c
}

func (s *MongoDBSet) seedList() string { return s.Name() + "/" + hostList(s.Members) }

func newMongos(config *MongoDBSet) (*MongoDBServer, error) {
	mongod, err := findMongoDB()
	if err != nil {
		return nil, err
	}
	dir, err := newDir("mongos")
	if err != nil {
		return nil, err
	}
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	s := &MongoDBServer{admin: url.URL{Scheme: "mongodb", Host: loopback(port), Path: "/"}}
	args := []string{
		filepath.Join(filepath.Dir(mongod), "mongos"), "--configdb", config.seedList(),
		"--port", strconv.Itoa(port), "--bind_ip", "127.0.0.1", "--nounixsocket", "--quiet",
		"--setParameter", "enableTestCommands=1", "--setParameter", "diagnosticDataCollectionEnabled=false",
		"--setParameter", "mongosShutdownTimeoutMillisForSignaledShutdown=0",
	}
	s.server = server{name: "mongos", proc: &process{dir: dir, args: args}, ready: s.writable, quit: syscall.SIGTERM, last: syscall.SIGKILL}
	return s, nil
}

// Admin runs an administrator's command through the first router.
func (c *MongoDBCluster) Admin(command bson.D) {
	c.tb.Helper()
	c.Routers[0].Run(c.tb, "admin", command)
}

// Database returns the URL of a new, empty database, whose unsharded collections lie on the first
// shard. It names both routers.
func (c *MongoDBCluster) Database() string {
	c.tb.Helper()
	name := "test_" + unique()
	c.Admin(bson.D{{Key: "enableSharding", Value: name}, {Key: "primaryShard", Value: c.Shards[0].Name()}})
	return "mongodb://" + hostList(c.Routers) + "/" + name
}

// Shard shards DATABASE.COLLECTION by _id, and gives the documents from middle on to the second shard.
func (c *MongoDBCluster) Shard(namespace string, middle any) {
	c.tb.Helper()
	c.Admin(bson.D{{Key: "shardCollection", Value: namespace}, {Key: "key", Value: bson.M{"_id": 1}}})
	c.Admin(bson.D{{Key: "split", Value: namespace}, {Key: "middle", Value: bson.M{"_id": middle}}})
	c.MoveChunk(namespace, middle, 1)
}

// MoveChunk moves the chunk that has an _id to a shard.
func (c *MongoDBCluster) MoveChunk(namespace string, id any, shard int) {
	c.tb.Helper()
	c.Admin(bson.D{{Key: "moveChunk", Value: namespace}, {Key: "find", Value: bson.M{"_id": id}}, {Key: "to", Value: c.Shards[shard].Name()}})
}
