package mongoconn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/relay/spec"
)

// checker implements [doctor.Checker]. The store's Open has checked the collections.
type checker struct{ conn *Conn }

func (c checker) Checks(d doctor.Database) ([]doctor.Check, error) {
	check := func(name string, run func(*exam, context.Context) error) doctor.Check {
		return doctor.Check{Name: name, Run: func(ctx context.Context) (doctor.Findings, error) {
			var e exam
			err := c.conn.use(ctx, "ask the server", func(db *mongobase.DB) error {
				e.db = db
				return run(&e, ctx)
			})
			return e.findings, err
		}}
	}
	checks := []doctor.Check{
		check("members", (*exam).members),
		check("durability", (*exam).durability),
		check("clock", (*exam).clock),
	}
	if c.conn.Read != spec.ReadPoll {
		tail := check("tail", func(e *exam, ctx context.Context) error { return e.tail(ctx, c.conn.Read == spec.ReadTail) })
		tail.OfTables = true
		checks = append(checks, tail)
	}
	return checks, nil
}

// exam is one check in progress.
type exam struct {
	db       *mongobase.DB
	findings doctor.Findings
}

func (e *exam) find(s doctor.Severity, hint, format string, args ...any) {
	e.findings = append(e.findings, doctor.Finding{Severity: s, Problem: fmt.Sprintf(format, args...), Hint: hint})
}

func (e *exam) members(ctx context.Context) error {
	routed, err := mongobase.Routed(ctx, e.db)
	if err != nil {
		return err
	}
	if routed {
		return e.shard(ctx)
	}
	switch server, err := e.db.Server(ctx); {
	case err != nil:
		return err
	case server.NoMajority:
		e.find(doctor.Action, "check rs.status() for members that are down or behind",
			"writes do not reach a majority of the replica set, so no new event is delivered")
	case server.Arbiters > 0:
		e.find(doctor.Note, "replace the arbiter with a member that holds data",
			"the replica set has an arbiter: while a member that holds data is down, no write may reach a majority, and delivery then waits")
	case server.Members < 3:
		e.find(doctor.Note, "use three members in production", "the replica set has fewer than three members, so it cannot fail over")
	}
	return nil
}

// shard is members for a sharded cluster.
func (e *exam) shard(ctx context.Context) error {
	shard, err := mongobase.OutboxShard(ctx, e.db)
	if shard.Name == "" {
		return err
	}
	e.find(doctor.Note, "size that shard for all events, and stop the writers before a movePrimary",
		"shard %s has the outbox: a transaction that writes an event and data of another shard needs a two-phase commit", shard.Name)
	if shard.Members < 3 {
		e.find(doctor.Note, "use three members in production", "shard %s has fewer than three members, so it cannot fail over", shard.Name)
	}
	return nil
}

// tail opens the change stream as a relay does. A refusal needs action only if tail mode was asked for.
func (e *exam) tail(ctx context.Context, asked bool) error {
	changes, err := mongobase.OpenChanges(ctx, e.db, mongobase.ChangeQuery{})
	if err == nil {
		changes.Close(ctx)
	}
	if errors.Is(err, storeapi.ErrPollingOnly) {
		if asked {
			e.find(doctor.Action, `remove "read: tail"`, "%v", err)
		}
		return nil
	}
	if !mongobase.HasCode(err, mongobase.CodeUnauthorized) {
		return err
	}
	severity := doctor.Note
	if asked {
		severity = doctor.Action
	}
	e.find(severity, mongobase.ChangeStreamHint, "this user may not read the outbox's change stream, so a relay polls and events wait longer")
	return nil
}

// durability reads what a majority means, and the write concern of an application that names none.
func (e *exam) durability(ctx context.Context) error {
	var settings struct {
		Concern struct{ W any } `bson:"defaultWriteConcern"`
		Config  struct {
			Journaled bool `bson:"writeConcernMajorityJournalDefault"`
		}
	}
	routed, err := mongobase.Routed(ctx, e.db)
	if err != nil {
		return err
	}
	commands := []string{"getDefaultRWConcern"}
	if !routed { // a router cannot read that, and a shard without a journaled majority refuses transactions
		commands = append(commands, "replSetGetConfig")
	}
	for _, command := range commands {
		err := e.db.Client().Database("admin").RunCommand(ctx, bson.M{command: 1}).Decode(&settings)
		if mongobase.HasCode(err, mongobase.CodeUnauthorized) {
			err = errclass.Hint(err, "run doctor once as a user who also has the role clusterMonitor")
		}
		if err != nil {
			return err
		}
	}
	if !routed && !settings.Config.Journaled {
		e.find(doctor.Action, "set it to true with rs.reconfig()",
			"writeConcernMajorityJournalDefault is off: if most members crash, commits whose events were published can be lost")
	}
	if settings.Concern.W != "majority" {
		e.find(doctor.Note, "add w=majority to the applications' URLs, or change the default with setDefaultRWConcern",
			"the default write concern is not majority: a failover can undo a transaction that was reported as committed, together with its events")
	}
	return nil
}

// Capacity implements [doctor.CapacityReader], for the primary.
func (c *Conn) Capacity(ctx context.Context) (capacity doctor.Capacity, err error) {
	err = c.use(ctx, "ask the server", func(db *mongobase.DB) error {
		var status struct {
			Host        string
			Connections struct{ Current, Available int }
		}
		err := db.RunCommand(ctx, bson.M{"serverStatus": 1}).Decode(&status)
		if mongobase.HasCode(err, mongobase.CodeUnauthorized) {
			err = errclass.Hint(err, "run doctor once as a user who also has the role clusterMonitor")
		}
		capacity = doctor.Capacity{Server: status.Host, Connections: status.Connections.Current + status.Connections.Available}
		return err
	})
	return capacity, err
}

// maxSkew is how far two clocks that are kept in time may differ.
const maxSkew = 2 * time.Second

func (e *exam) clock(ctx context.Context) error {
	asked := time.Now()
	theirs, err := e.db.Now(ctx)
	if skew := max(asked.Sub(theirs), time.Until(theirs)); err == nil && skew > maxSkew {
		e.find(doctor.Action, "keep both in time with NTP; order and leases do not depend on it",
			"the database's clock and this machine's differ by %s: scheduled events and measured latencies are off by that", skew.Truncate(time.Second))
	}
	return err
}
