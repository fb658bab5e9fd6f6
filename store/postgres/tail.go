package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/outbox"
)

// # Tailing
//
//	check ──► connect ──► temporary slot ──► logReader ──► stream ──► Next
//	                                     (tail_read.go)   (tail_stream.go)
//
// The slot dies with its connection and no position is ever stored: what a stream misses,
// the table has. The check goes over the pooled connections, and is repeated because
// nothing that it looks for would end the stream: a publication that lost its table just
// falls silent.

const (
	// slotPatience is how long making a slot may take before the relay is told why.
	slotPatience = time.Second
	// checksPerTimeout is how often the check runs within storeapi.Tail.Timeout.
	checksPerTimeout = 10
)

// Tail implements storeapi.Tailer. It needs wal_level = logical, a role that may replicate, and
// the publication of [outbox.Names.Publication].
func (s *Store) Tail(ctx context.Context, t storeapi.Tail) error {
	return s.tail(ctx, t, s.db.cfg.Names.Publication(""), newStream(s.db, t.Bytes))
}

// TailTable is Tail for a publication of another table, such as an adopted one: it rings
// for inserts and has no stream.
func (s *Store) TailTable(ctx context.Context, t storeapi.Tail, p outbox.Publication) error {
	return s.tail(ctx, t, p, nil)
}

func (s *Store) tail(ctx context.Context, t storeapi.Tail, p outbox.Publication, into *stream) error {
	cc, err := s.db.directConfig(ctx)
	if err != nil {
		return err
	}
	check := tailCheck{db: s.db, publication: p, application: cc.RuntimeParams["application_name"], progress: new(logProgress)}
	if err := check.run(ctx); err != nil { // first: a slot that is older than its publication never works
		return err
	}
	cc.RuntimeParams["replication"] = "database"
	pg, release, err := s.db.connectDirect(ctx, cc)
	if err != nil {
		return wrapTail("replication connection", err)
	}
	defer release()
	defer hangUp(pg)
	check.slot = "postrider_" + randomName()
	if err := makeSlot(ctx, pg, t, check.slot); err != nil {
		return wrapTail("replication slot", err)
	}
	found := check.run(ctx) // counts only if the connection, and so the slot, has outlived it
	if err := startSlot(ctx, pg, t, check.slot, p.Name, into != nil); err != nil {
		return wrapTail("replication slot", err)
	}
	if found != nil {
		return found
	}
	if into == nil {
		t.Started(nil)
	} else {
		t.Started(into)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var checking sync.WaitGroup
	defer checking.Wait()
	checking.Go(func() { cancel(check.repeat(ctx, t.Timeout/checksPerTimeout)) })
	reader := logReader{pg: pg, tail: t, of: p, into: into, progress: check.progress}
	if open := s.db.opened.Load(); open != nil {
		reader.relation, reader.decoder = open.table, open.decoder()
	}
	cancel(wrapTail("replication stream", reader.run(ctx)))
	return context.Cause(ctx)
}

// hangUp closes a connection, and gives pgx a moment to cancel a command that was cut: a slot
// that is being made would outlive the process.
func hangUp(pg *pgconn.PgConn) {
	closeNow(pg)
	select {
	case <-pg.CleanupDone():
	case <-time.After(200 * time.Millisecond):
	}
}

func makeSlot(ctx context.Context, pg *pgconn.PgConn, t storeapi.Tail, slot string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute+t.Timeout) // a slot waits in two rounds
	defer cancel()
	// Only a walsender knows this command. A pooler's other clients would inherit the settings below.
	if err := pg.Exec(ctx, "IDENTIFY_SYSTEM").Close(); err != nil {
		return err
	}
	if _, err := pg.Exec(ctx, fmt.Sprintf(queryTailSession, milliseconds(t.Timeout))).ReadAll(); err != nil {
		return err
	}
	_ = pg.Exec(ctx, queryTailWatch).Close() // a broken connection fails the next command too
	told := make(chan struct{})
	slow := time.AfterFunc(slotPatience, func() { t.Waiting(errOldTransaction); close(told) })
	_, err := pglogrepl.CreateReplicationSlot(ctx, pg, slot, "pgoutput", pglogrepl.CreateReplicationSlotOptions{
		Temporary: true, Mode: pglogrepl.LogicalReplication, SnapshotAction: "NOEXPORT_SNAPSHOT",
	})
	if !slow.Stop() {
		<-told
	}
	return err
}

// startSlot starts the stream of a slot. Values come in binary only where they are read.
func startSlot(ctx context.Context, pg *pgconn.PgConn, t storeapi.Tail, slot, publication string, binary bool) error {
	ctx, cancel := context.WithTimeout(ctx, t.Timeout)
	defer cancel()
	return pglogrepl.StartReplication(ctx, pg, slot, 0, pglogrepl.StartReplicationOptions{
		Mode:       pglogrepl.LogicalReplication,
		PluginArgs: []string{"proto_version '1'", "publication_names " + literal(publication), fmt.Sprintf("binary '%t'", binary)},
	})
}

// obstacle is a kind of thing that is in the way of tailing.
type obstacle struct{ kind, hint string }

func (o obstacle) of(err error) error { return errclass.Trouble(errclass.Hint(err, o.hint), o.kind) }

var (
	noLogicalLog    = obstacle{"wal_level", "set wal_level = logical and restart the server"}
	noPublication   = obstacle{"publication", `run "postrider migrate up --tail"`}
	takenForStandby = obstacle{"synchronous_standby_names", "name the standbys there, in place of *"}
	notDirect       = obstacle{"direct_url", "give direct_url: the same database on the primary, without a pooler"}
	oldTransaction  = obstacle{"old transaction", `"postrider doctor" names old transactions; those of other databases of the server count too`}

	errNoSlot         = notDirect.of(errors.New("the replication slot is not in the database of the outbox"))
	errOldTransaction = oldTransaction.of(errors.New("the replication slot waits for an old transaction to end"))
)

// obstacles are those that a replication connection meets.
var obstacles = map[sqlcode.Kind]obstacle{
	sqlcode.Denied:            {"replication right", `the role needs REPLICATION: see "postrider grants --tail --relay ROLE"`},
	sqlcode.LockTimeout:       oldTransaction,
	sqlcode.NoConnectionLeft:  {"max_wal_senders", "raise max_wal_senders"},
	sqlcode.LimitReached:      {"max_replication_slots", "raise max_replication_slots, or drop a slot that nobody uses"},
	sqlcode.NoObject:          noPublication,
	sqlcode.ProtocolViolation: notDirect, // a pooler refuses the parameter
	sqlcode.Syntax:            notDirect, // or ignores it
}

// wrapTail is wrap for an error of the replication connection.
func wrapTail(what string, err error) error {
	if o, known := obstacles[sqlcode.Postgres(err)]; known {
		return o.of(fmt.Errorf("%s: %w", what, redact(err)))
	}
	return errclass.Trouble(wrap(what, err), "connection")
}

// tailCheck looks for what is in the way of tailing, and finds how far the log may be confirmed.
type tailCheck struct {
	db          *client
	publication outbox.Publication
	application string // the name of the replication connection
	slot        string // "" until there is one
	progress    *logProgress
}

func (c tailCheck) repeat(ctx context.Context, every time.Duration) error {
	for {
		if !xtime.Sleep(ctx, every) {
			return ctx.Err()
		}
		switch err := c.run(ctx); {
		case errors.Is(err, errNoSlot): // it was there, so the address is right
			return wrapTail("replication slot", errors.New("gone"))
		case err != nil:
			return err
		}
	}
}

func (c tailCheck) run(ctx context.Context) error {
	var facts struct {
		Primary, Slot         bool
		Standbys, Publication string
		Level                 string `json:"wal_level"`
		Open                  []string
	}
	received := c.progress.received.Load()
	err := c.db.run(ctx, nil, statement{
		sql: fmt.Sprintf(queryTailFacts, c.publication.ProblemSQL()), params: []param{textParam(c.slot)},
		row: func(v [][]byte) error { return json.Unmarshal(v[0], &facts) },
	})
	switch {
	case err != nil:
		return wrap("tail", err)
	case !facts.Primary:
		c.db.distrust()
		return wrap("tail", errNotPrimary)
	case facts.Level != "logical":
		return noLogicalLog.of(fmt.Errorf("wal_level is %s", facts.Level))
	case facts.Publication != "":
		return noPublication.of(fmt.Errorf("publication %s %s", c.publication.Name, facts.Publication))
	case countsAsStandby(facts.Standbys, c.application):
		return takenForStandby.of(errors.New("synchronous_standby_names would take the relay for a standby"))
	case c.slot != "" && !facts.Slot:
		return errNoSlot
	}
	c.progress.advance(received, facts.Open)
	return nil
}

// countsAsStandby reports whether synchronous_standby_names matches a connection. Each advance of
// the slot could then displace a real standby for a moment, and so delay commits.
func countsAsStandby(standbys, application string) bool {
	names := strings.FieldsFunc(standbys, func(r rune) bool { return strings.ContainsRune(`,()"`, r) })
	return slices.ContainsFunc(names, func(name string) bool {
		name = strings.TrimSpace(name)
		return name == "*" || strings.EqualFold(name, application)
	})
}
