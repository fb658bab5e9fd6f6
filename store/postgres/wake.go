package postgres

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/db/postgres/pgserver"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/db/sql/silence"
)

// The doorbell.
//
// A sleeping relay writes the time until which it sleeps into a sequence; the
// outbox's trigger reads it and sends a NOTIFY on the channel postrider_<oid of
// the outbox> only while somebody sleeps. Listening needs a session of its own,
// outside the pool and never in a transaction: a listener in a transaction would
// hold the server's whole NOTIFY queue.

const (
	// armFor is how long Arm asks for the bell.
	armFor = time.Second
	// echoTimeout is how long a listener waits for its own probe.
	echoTimeout = 2 * time.Second
	// queueLimit is the fill of the server's NOTIFY queue above which nobody
	// arms: a full queue fails the writers' COMMIT.
	queueLimit = "0.1"
)

// queryArm rings for the inserts of the next $1 milliseconds. Locks: ROW
// EXCLUSIVE on the sequence.
func queryArm(bell string) string {
	return `
SELECT setval(` + bell + `::regclass, (extract(epoch FROM clock_timestamp()) * 1000)::bigint + $1::bigint) > 0
WHERE pg_notification_queue_usage() <= ` + queueLimit
}

// queryBellTrigger returns the oid of the table $1, or NULL, and whether its trigger $2 fires.
// Locks: none on tables.
var queryBellTrigger = `SELECT pg_catalog.to_regclass($1)::pg_catalog.oid::bigint, EXISTS (
	SELECT FROM pg_catalog.pg_trigger t WHERE tgrelid = pg_catalog.to_regclass($1) AND ` + schema.Rings("$2") + ` AND tgenabled IN ('O', 'A'))`

// noTrigger is opened.noBell if the doorbell lacks nothing but its trigger.
const noTrigger = "the outbox has no doorbell trigger"

// errNoBell is returned by Listen and Arm where there is no doorbell.
var errNoBell = errors.New("no doorbell")

// channel is where the outbox's trigger notifies.
func (open *opened) channel() string {
	return "postrider_" + strconv.FormatUint(uint64(open.table), 10)
}

func notify(channel string) statement {
	return statement{sql: "SELECT pg_notify($1, '')", params: []param{textParam(channel)}}
}

// notifier requests and receives wake-up notifications.
type notifier struct {
	db *client
}

// Arm implements storeapi.Waker.
func (no *notifier) Arm(ctx context.Context) error {
	if err := no.haveBell(); err != nil {
		return err
	}
	armed := false
	err := no.db.run(ctx, []setting{{"synchronous_commit", "off"}}, statement{
		sql: no.db.sql.arm, params: []param{int8Param(armFor.Milliseconds())},
		row: func([][]byte) error { armed = true; return nil },
	})
	if err != nil {
		return wrap("arm the doorbell", err)
	}
	if !armed {
		return fmt.Errorf("arm the doorbell: the server's NOTIFY queue is more than %s full", queueLimit)
	}
	return nil
}

func (no *notifier) haveBell() error {
	open := no.db.opened.Load()
	if open == nil {
		return errNotOpen
	}
	if !open.bell {
		return fmt.Errorf("%w: %s", errNoBell, open.noBell)
	}
	return nil
}

// Listen implements storeapi.Waker. It rings once when it listens, for what came
// while it did not.
//
// It first makes sure that its session is its own, because a pooler in transaction mode would
// pass the LISTEN on to other clients. It then proves that a NOTIFY reaches it, with a probe that
// is sent over a pooled connection. Otherwise the bell could be silent for ever.
func (no *notifier) Listen(ctx context.Context, ring func()) error {
	if open := no.db.opened.Load(); open != nil && open.noBell == noTrigger {
		if err := no.db.run(ctx, nil, no.refresh()); err != nil {
			return wrap("listen", err)
		}
	}
	if err := no.haveBell(); err != nil {
		return err
	}
	cc, err := no.db.directConfig(ctx)
	if err != nil {
		return err
	}
	heard := make(chan string, 16)
	channel := no.db.opened.Load().channel()
	cc.OnNotification = func(_ *pgconn.PgConn, n *pgconn.Notification) {
		if n.Channel == channel {
			ring()
			return
		}
		select {
		case heard <- n.Channel:
		default:
		}
	}
	pg, release, err := no.db.connectDirect(ctx, cc)
	if err != nil {
		return wrap("listen", err)
	}
	defer release()
	defer closeNow(pg)
	if err := no.proveOwnSession(ctx, pg); err != nil {
		return wrap("listen", err)
	}
	if err := no.proveEcho(ctx, pg, channel, heard); err != nil {
		return wrap("listen", err)
	}
	ring()
	for {
		if err := no.await(ctx, pg); err != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return wrap("listen", err)
		}
		if open := no.db.opened.Load(); open != nil && open.channel() != channel {
			return errors.New("listen: the outbox table was replaced")
		}
		if err := no.haveBell(); err != nil {
			return err
		}
	}
}

// await waits for a notification. If none comes for a while, it pings
// the server: a connection that a firewall has dropped looks like an idle one.
func (no *notifier) await(ctx context.Context, pg *pgconn.PgConn) error {
	ctx = silence.WithServer(ctx, silence.Of(ctx).Relay*2/3) // twice this is a lease
	waiting, cancel := silence.Bound(ctx, no.db.cfg.StatementTimeout/3)
	defer cancel()
	if err := pg.WaitForNotification(waiting); err == nil || waiting.Err() == nil || ctx.Err() != nil {
		return err
	}
	pinging, cancel := silence.Bound(ctx, no.db.cfg.ConnectTimeout)
	defer cancel()
	return pipeline(pinging, pg, []statement{no.refresh()})
}

// refresh returns a statement that notices a replaced table, and a removed or restored trigger.
func (no *notifier) refresh() statement {
	return statement{
		sql: queryBellTrigger, params: []param{textParam(no.db.cfg.expand("{{outbox}}")), textParam(no.db.cfg.Names.Prefix)},
		row: func(v [][]byte) error {
			open := no.db.opened.Load()
			if open == nil || v[0] == nil || !open.bell && open.noBell != noTrigger {
				return nil
			}
			current := *open
			current.table, current.bell, current.noBell = uint32(int8Value(v[0])), boolValue(v[1]), ""
			if !current.bell {
				current.noBell = noTrigger
			}
			no.db.opened.CompareAndSwap(open, &current)
			return nil
		},
	}
}

// sessionRounds is how often a listener behind a pooler asks for its session. A busy pooler in
// transaction mode can return the same one a few times by chance.
const sessionRounds = 8

var errNoEcho = errclass.Hint(errors.New("a NOTIFY does not arrive here: a pooler in transaction mode, or another database"),
	"give direct_url, or set doorbell: off")

// proveOwnSession returns errNoEcho if the connection does not keep one server session to itself.
// It changes nothing in a session. A pooler in session mode passes.
func (no *notifier) proveOwnSession(ctx context.Context, pg *pgconn.PgConn) error {
	ctx, cancel := context.WithTimeout(ctx, no.db.cfg.StatementTimeout)
	defer cancel()
	first, err := pgserver.PID(ctx, pg)
	if err != nil || first == pg.PID() {
		return err
	}
	for range sessionRounds {
		again, err := pgserver.PID(ctx, pg)
		if err != nil {
			return err
		}
		var other uint32
		if err := no.db.run(ctx, nil, statement{sql: pgserver.QueryPID, row: func(v [][]byte) error { other = uint32(int4Value(v[0])); return nil }}); err != nil {
			return err
		}
		if again != first || other == first {
			return errNoEcho
		}
	}
	return nil
}

// proveEcho waits for the echo of a probe on a channel of its own, and only then listens on the
// doorbell's channel. So no session that others share can get the writers' notifications.
func (no *notifier) proveEcho(ctx context.Context, pg *pgconn.PgConn, channel string, heard <-chan string) error {
	probe := "postrider_probe_" + randomName()
	script, err := "UNLISTEN "+probe, no.awaitEcho(ctx, pg, probe, heard)
	if err == nil {
		script += "; LISTEN " + channel
	}
	ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), echoTimeout)
	defer cancel()
	return cmp.Or(err, pg.Exec(ending, script).Close())
}

func (no *notifier) awaitEcho(ctx context.Context, pg *pgconn.PgConn, probe string, heard <-chan string) error {
	ctx, cancel := context.WithTimeout(ctx, echoTimeout)
	defer cancel()
	if err := pg.Exec(ctx, "LISTEN "+probe).Close(); err != nil {
		return err
	}
	if err := no.db.run(ctx, nil, notify(probe)); err != nil {
		return err
	}
	for {
		select {
		case name := <-heard:
			if name == probe {
				return nil
			}
		default:
			if err := pg.WaitForNotification(ctx); isTimeout(err) || (err != nil && ctx.Err() != nil) {
				return errNoEcho
			} else if err != nil {
				return err
			}
		}
	}
}

func randomName() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}
