//go:build unix

package testenv

import (
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/test/tier"
)

func TestMongoDB_KeepsItsDataAndItsLoginThroughAKill(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := StartMongoDB(t, MongoDBConfig{Auth: true})
	s.Run(t, "db", bson.D{{Key: "insert", Value: "c"}, {Key: "documents", Value: bson.A{bson.M{"a": 1}}}})
	s.Kill()
	s.Start()
	count := bson.D{{Key: "count", Value: "c"}, {Key: "query", Value: bson.M{"a": 1}}}
	if n := s.Run(t, "db", count).Lookup("n").AsInt64(); n != 1 {
		t.Errorf("%d documents after the restart", n)
	}
	s.admin.User, s.admin.RawQuery = nil, ""
	if err := s.run("db", count, nil); err == nil {
		t.Error("a client without a login can read")
	}
}

func TestMongoDBSet_ElectsAnotherPrimary(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	set := StartMongoDBSet(t)
	first := set.Primary()
	set.StepDown()
	second := set.Primary()
	second.Kill()
	if third := set.Primary(); second == first || third == second {
		t.Errorf("primaries %s, %s, %s", first.Addr(), second.Addr(), third.Addr())
	}
}
