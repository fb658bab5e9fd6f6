package mongoops

import (
	"context"
	"errors"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/db/mongodb/mongoapp"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay/driver"
)

// monitor implements [operate.Monitor].
type monitor backend

func (m monitor) leases(ctx context.Context) ([]mongobase.Lease, error) {
	return with(ctx, m.source, "relays", func(db *mongobase.DB) ([]mongobase.Lease, error) { return db.Leases(ctx) })
}

func (m monitor) Leases(ctx context.Context) (all []operate.Lease, _ error) {
	leases, err := m.leases(ctx)
	for _, l := range leases {
		all = append(all, operate.Lease{Member: l.Member(), StartedSeconds: l.Now.Sub(l.Started).Seconds()})
	}
	return all, err
}

func (m monitor) LaneOwners(ctx context.Context) (map[int]string, error) {
	leases, err := m.leases(ctx)
	owners := map[int]string{}
	for lane := range 256 {
		owners[lane] = ""
	}
	for _, l := range leases {
		for _, lane := range l.Lanes {
			owners[int(lane)] = l.Instance
		}
	}
	return owners, err
}

func (m monitor) Beat(ctx context.Context, instance string) (int64, error) {
	leases, err := m.leases(ctx)
	for _, l := range leases {
		if l.Instance == instance {
			return l.Beat, nil
		}
	}
	return 0, err
}

func (m monitor) Controls(ctx context.Context) ([]storeapi.Control, error) {
	return with(ctx, m.source, "paused topics", func(db *mongobase.DB) ([]storeapi.Control, error) {
		cursor, err := db.Control.Find(ctx, bson.M{"_id.kind": bson.M{"$ne": selfreport.ProbeRequest}},
			options.Find().SetSort(mongobase.Ascending("_id.kind", "_id.name")))
		return all(ctx, cursor, err, mongobase.Pause.Control)
	})
}

// topicHealth is a document of the health view.
type topicHealth struct {
	Topic     string  `bson:"topic"`
	Branch    string  `bson:"branch"`
	Pending   int64   `bson:"pending_events"`
	Oldest    float64 `bson:"oldest_pending_seconds"`
	Held      int64   `bson:"held_events"`
	Scheduled int64   `bson:"scheduled_events"`
	Dead      int64   `bson:"dead_events"`
}

func (t topicHealth) report() driver.TopicReport {
	if t.Branch != "" {
		t.Topic = naming.CopyTopic(t.Topic, t.Branch)
	}
	return driver.TopicReport{
		Topic: t.Topic, PendingEvents: t.Pending, OldestPendingSeconds: t.Oldest, HeldEvents: t.Held, ScheduledEvents: t.Scheduled, DeadEvents: t.Dead,
	}
}

// Health reads the health view, which needs no privilege on the events.
func (m monitor) Health(ctx context.Context) (driver.Report, error) {
	source := m.unchecked.requiring(new(mongoapp.Presence), func(db *mongobase.DB) string { return db.Health.Name() })
	return with(ctx, source, "health view", func(db *mongobase.DB) (r driver.Report, err error) {
		cursor, err := mongobase.Latest(db.Health).Find(ctx, bson.M{}, options.Find().SetSort(bson.D{{Key: "topic", Value: 1}, {Key: "branch", Value: 1}}))
		topics, err := all(ctx, cursor, err, topicHealth.report)
		r.Topics = []driver.TopicReport{}
		for _, t := range topics {
			storeapi.AddTopic(&r, t)
		}
		return r, err
	})
}

func (monitor) Privileges(context.Context, driver.Fence) (role, lacks string, err error) {
	return "", "", errors.ErrUnsupported
}

// Losses implements [operate.LossFinder]. The outbox can be sharded after one of its unique indexes
// was dropped, and nothing else would make status fail for that.
func (m monitor) Losses(ctx context.Context) ([]driver.Finding, error) {
	return with(ctx, m.unchecked, "indexes", func(db *mongobase.DB) ([]driver.Finding, error) {
		findings, err := db.ExpiringIndexes(ctx)
		if err != nil {
			return findings, err
		}
		_, err = mongobase.OutboxShard(ctx, db)
		if errclass.IsMisconfigured(err) {
			return append(findings, driver.Finding{Problem: err.Error(), Hint: errclass.HintOf(err)}), nil
		}
		return findings, err
	})
}
