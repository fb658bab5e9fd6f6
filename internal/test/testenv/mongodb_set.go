//go:build unix

package testenv

import (
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
)

// MongoDBSet is a private replica set of three members, which elect a new primary within a few
// seconds. Kill, start and pause them one by one.
type MongoDBSet struct {
	Members []*MongoDBServer
	tb      testing.TB
}

// StartMongoDBSet starts a replica set for this test alone, and returns when it has a primary.
func StartMongoDBSet(t testing.TB) *MongoDBSet {
	t.Helper()
	mongoDB.need(t)
	set := &MongoDBSet{tb: t}
	for range 3 {
		s, err := newMongod(MongoDBConfig{})
		set.Members = append(set.Members, mongoDB.private(t, s, err))
	}
	settings := bson.M{"electionTimeoutMillis": 2000, "heartbeatIntervalMillis": 500}
	if err := set.Members[0].initiate(settings, set.Members...); err != nil {
		t.Fatalf("initiate the replica set: %v", err)
	}
	set.Primary()
	return set
}

// Database returns the URL of a new, empty database. It names all members.
func (s *MongoDBSet) Database() string {
	var hosts []string
	for _, m := range s.Members {
		hosts = append(hosts, m.Addr())
	}
	return "mongodb://" + strings.Join(hosts, ",") + "/test_" + unique() + "?replicaSet=" + mongoSetName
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
