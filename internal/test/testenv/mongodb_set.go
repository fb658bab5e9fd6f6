//go:build unix

package testenv

import (
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
)

// MongoDBSet is a private replica set. Kill, start and pause its members one by one.
type MongoDBSet struct {
	Members []*MongoDBServer
	tb      testing.TB
}

// StartMongoDBSet starts a replica set for this test alone, and returns when it has a primary.
// Its three members elect a new one within a few seconds.
func StartMongoDBSet(t testing.TB) *MongoDBSet {
	t.Helper()
	return startMongoDBSet(t, 3, MongoDBConfig{}, bson.M{"electionTimeoutMillis": 2000, "heartbeatIntervalMillis": 500})
}

func startMongoDBSet(t testing.TB, members int, cfg MongoDBConfig, settings bson.M) *MongoDBSet {
	t.Helper()
	mongoDB.need(t)
	set := &MongoDBSet{tb: t}
	for range members {
		s, err := newMongod(cfg)
		set.Members = append(set.Members, mongoDB.private(t, s, err))
	}
	if err := set.Members[0].initiate(settings, set.Members...); err != nil {
		t.Fatalf("initiate the replica set: %v", err)
	}
	set.Primary()
	return set
}

// Database returns the URL of a new, empty database. It names all members.
func (s *MongoDBSet) Database() string {
	return "mongodb://" + hostList(s.Members) + "/test_" + unique() + "?replicaSet=" + s.Name()
}

// Name is the name of the replica set, and of its shard if it is one.
func (s *MongoDBSet) Name() string { return s.Members[0].set }

func hostList(servers []*MongoDBServer) string {
	var hosts []string
	for _, s := range servers {
		hosts = append(hosts, s.Addr())
	}
	return strings.Join(hosts, ",")
}

// Primary waits until a member accepts writes, and returns it.
func (s *MongoDBSet) Primary() *MongoDBServer {
	s.tb.Helper()
	for deadline := time.Now().Add(2 * grace); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		for _, m := range s.Members {
			if m.writable() == nil {
				return m
			}
		}
	}
	s.tb.Fatal("the replica set has no primary")
	return nil
}

// StepDown makes the primary hand over to a member that has caught up.
func (s *MongoDBSet) StepDown() {
	s.tb.Helper()
	command := bson.D{{Key: "replSetStepDown", Value: 6}, {Key: "secondaryCatchUpPeriodSecs", Value: 5}}
	for deadline := time.Now().Add(grace); ; {
		err := s.Primary().run("admin", command, nil)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			s.tb.Fatalf("step down: %v", err)
		}
	}
}
