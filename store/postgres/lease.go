package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/internal/db/sql/seeds"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/lease"
)

// leaseSettings: a lease must be on disk before it counts, whatever the role's
// default is. A wait for a lock ends before the relay takes the connection for silent.
var leaseSettings = []setting{{"synchronous_commit", "on"}, {"lock_timeout", "3000"}}

// leaser keeps the relays' lease rows, their lanes, and the locks that show which relays are
// alive.
type leaser struct {
	db *client

	beats      lease.Watcher // the lease rows that Keep and Join have seen
	attendance lease.Attendance
}

// Join implements storeapi.Leaser.
func (le *leaser) Join(ctx context.Context, m driver.Member) (driver.Fence, error) {
	return le.beats.Join(m, lease.RivalAge, lease.Table{
		Insert: func() (int64, []driver.Member, error) { return le.insertLease(ctx, m) },
		Remove: func(rival driver.Member) error { return wrap("join", le.end(ctx, rival)) },
	})
}

func (le *leaser) insertLease(ctx context.Context, m driver.Member) (epoch int64, rivals []driver.Member, err error) {
	read := func(v [][]byte) error { rivals = append(rivals, leaseRow(v)); return nil }
	name, claim, number := textParam(m.Instance), textParam(m.Claim), int4Param(int32(m.Protocol))
	join := []statement{
		{sql: le.db.sql.pair, params: []param{name, name}},
		{sql: le.db.sql.lockLanes},
		{sql: le.db.sql.evictLanes, params: []param{name, boolParam(true)}},
		{sql: le.db.sql.rivals, params: []param{name, claim, number}, row: read},
		{
			sql: le.db.sql.join, params: []param{name, textParam(m.Host), textParam(m.Version), claim, number},
			row: readOne(&epoch, int8Value),
		},
	}
	var refusal error
	err = le.db.runLease(ctx, append(join, le.recordHome(name, &refusal)...)...)
	return epoch, rivals, cmp.Or(wrap("join", err), refusal)
}

// Renew implements storeapi.Leaser.
func (le *leaser) Renew(ctx context.Context, f driver.Fence, report string) ([]driver.Member, error) {
	return le.attendance.Renew(f, func(attends int64) ([]driver.Member, error) { return le.heartbeat(ctx, f, report, attends) })
}

func (le *leaser) heartbeat(ctx context.Context, f driver.Fence, report string, attends int64) ([]driver.Member, error) {
	var renewed int
	var members []driver.Member
	err := le.db.runLease(ctx,
		statement{sql: le.db.sql.renew, params: append(fenceParams(f), textParam(report), int8Param(attends)), affected: &renewed},
		le.listMembers(f.Instance, &members))
	if err != nil {
		return nil, wrap("renew", err)
	}
	if renewed == 0 {
		return nil, lease.Lost(f)
	}
	return members, nil
}

// listMembers reads all relays with their lanes, the named one first.
func (le *leaser) listMembers(first string, members *[]driver.Member) statement {
	return statement{sql: le.db.sql.members, params: []param{textParam(first)}, row: func(v [][]byte) error {
		m := leaseRow(v)
		m.Lanes = laneList(string(v[10]))
		*members = append(*members, m)
		return nil
	}}
}

// Evict implements storeapi.Leaser.
func (le *leaser) Evict(ctx context.Context, f driver.Fence, dead driver.Member) (bool, error) {
	var evicted, fenced int
	err := le.db.runLease(ctx,
		statement{sql: le.db.sql.pair, params: []param{textParam(f.Instance), textParam(dead.Instance)}},
		statement{sql: le.db.sql.fenced, params: fenceParams(f), affected: &fenced},
		statement{
			sql:    le.db.sql.evict,
			params: append([]param{textParam(dead.Instance), int8Param(dead.Epoch), int8Param(dead.Beat)}, fenceParams(f)...), affected: &evicted,
		},
		statement{sql: le.db.sql.evictLanes, params: []param{textParam(dead.Instance), boolParam(false)}})
	if err != nil {
		return false, wrap("evict", err)
	}
	if fenced == 0 {
		return false, lease.Lost(f)
	}
	return evicted > 0, nil
}

// Claim implements storeapi.Leaser.
func (le *leaser) Claim(ctx context.Context, f driver.Fence, lanes driver.Lanes) (driver.Lanes, error) {
	var took driver.Lanes
	err := le.fenced(ctx, "claim", f,
		statement{sql: le.db.sql.claim, params: append(fenceParams(f), laneArray(lanes)), row: func(v [][]byte) error {
			took.Add(uint8(int4Value(v[0])))
			return nil
		}})
	if err != nil {
		return driver.Lanes{}, err
	}
	return took, nil
}

// Release implements storeapi.Leaser.
func (le *leaser) Release(ctx context.Context, f driver.Fence, lanes driver.Lanes) error {
	return le.fenced(ctx, "release", f, statement{sql: le.db.sql.release, params: append(fenceParams(f), laneArray(lanes))})
}

// fenced runs a statement that changes lanes, and fails if the lease of f is lost.
func (le *leaser) fenced(ctx context.Context, what string, f driver.Fence, change statement) error {
	var live int
	err := le.db.runLease(ctx, statement{sql: le.db.sql.fenced, params: fenceParams(f), affected: &live}, change)
	if err == nil && live == 0 {
		return lease.Lost(f)
	}
	return wrap(what, err)
}

// Leave implements storeapi.Leaser. Leaving a lease that has ended is no error.
func (le *leaser) Leave(ctx context.Context, f driver.Fence) error {
	le.attendance.End(f)
	return wrap("leave", le.end(ctx, driver.Member{Fence: f, Beat: -1}))
}

// end removes a lease row, if it is still as given (any beat if that is -1), and
// frees its lanes.
func (le *leaser) end(ctx context.Context, m driver.Member) error {
	remove := statement{sql: le.db.sql.forget, params: fenceParams(m.Fence)}
	if m.Beat >= 0 {
		remove = statement{sql: le.db.sql.forgetBeat, params: append(fenceParams(m.Fence), int8Param(m.Beat))}
	}
	return le.db.runLease(ctx, remove,
		statement{sql: le.db.sql.evictLanes, params: []param{textParam(m.Instance), boolParam(false)}})
}

// leaseRow reads the leaseColumns at the start of a row.
func leaseRow(v [][]byte) driver.Member {
	return lease.Row{
		Instance: string(v[0]), Epoch: int8Value(v[1]), Beat: int8Value(v[2]), Started: int8Value(v[3]), Now: int8Value(v[4]),
		Host: string(v[5]), Version: string(v[6]), Claim: string(v[7]), Protocol: int(int4Value(v[8])), Report: string(v[9]),
	}.Member()
}

func fenceParams(f driver.Fence) []param {
	return []param{textParam(f.Instance), int8Param(f.Epoch)}
}

func laneArray(l driver.Lanes) param {
	list := l.List()
	return int4Array(len(list), func(i int) int32 { return int32(list[i]) })
}

func laneList(s string) (l driver.Lanes) {
	for n := range strings.SplitSeq(s, ",") {
		if lane, err := strconv.ParseUint(n, 10, 8); err == nil {
			l.Add(uint8(lane))
		}
	}
	return l
}

// missingLanes returns a finding if rows of the table of lanes were deleted.
func (le *leaser) missingLanes(ctx context.Context) (findings []driver.Finding, err error) {
	err = le.db.run(ctx, nil, statement{sql: le.db.cfg.expand(queryLaneCount), row: func(v [][]byte) error {
		findings = seeds.Lanes(le.db.cfg.expand("{{lane}}"), int8Value(v[0]), 256)
		return nil
	}})
	return findings, err
}

// removeGone removes lease rows that nobody has renewed for an hour,
// and frees lanes whose relay has no lease row.
func (le *leaser) removeGone(ctx context.Context) error {
	var rows []driver.Member
	var orphans int
	err := le.db.run(ctx, nil,
		statement{sql: le.db.cfg.expand(queryAnyOrphan), affected: &orphans},
		statement{sql: le.db.sql.beats, row: func(v [][]byte) error {
			rows = append(rows, leaseRow(v))
			return nil
		}})
	if err == nil && orphans > 0 {
		err = le.db.run(ctx, nil, statement{sql: le.db.sql.allLanes}, statement{sql: le.db.sql.orphanLanes})
	}
	if err != nil {
		return err
	}
	for _, m := range le.beats.Sweep(rows, lease.GoneAge) {
		if err := le.end(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// queryRestoreLanes must not get in the way of a restore, whose own rows would then conflict. So
// it fails while the table lacks its key, and does nothing while the version is missing too.
const queryRestoreLanes = `
INSERT INTO {{lane}} (lane) SELECT n FROM generate_series(0, 255) n WHERE EXISTS (SELECT FROM {{version}})
ON CONFLICT (lane) DO NOTHING`

// RestoreLanes implements storeapi.LaneRestorer.
func (s *Store) RestoreLanes(ctx context.Context) error {
	if err := s.policies.checkPolicies(ctx); err != nil { // hidden lease rows would free the lanes of live relays
		return wrap("restore lanes", err)
	}
	missing, err := s.leaser.missingLanes(ctx)
	if len(missing) > 0 {
		err = s.db.run(ctx, nil, statement{sql: s.db.cfg.expand(queryRestoreLanes)})
	}
	return wrap("restore lanes", errors.Join(err, s.leaser.removeGone(ctx)))
}

const locksKey = "postrider.locks"

// Attend implements storeapi.Attender. The relay holds a session-level advisory lock on the
// connection of the leases. Behind a pooler it only watches, because the lock would stay with
// a server session that outlives the relay.
func (le *leaser) Attend(ctx context.Context, f driver.Fence, others []driver.Member) ([]string, error) {
	absent, err := le.attendance.Attend(f, others, func(watched []driver.Fence) (bool, []string, error) {
		return le.checkLocks(ctx, f, watched)
	})
	if sqlcode.Postgres(err).In(sqlcode.Denied, sqlcode.NoFunction, sqlcode.Unsupported) {
		return nil, fmt.Errorf("attend: %w: %w", errors.ErrUnsupported, redact(err))
	}
	return absent, wrap("attend", err)
}

func (le *leaser) checkLocks(ctx context.Context, f driver.Fence, watched []driver.Fence) (held bool, absent []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, le.db.cfg.StatementTimeout+5*time.Second)
	defer cancel()
	conn, err := le.db.acquireFor(ctx, connpool.Lease)
	if err != nil {
		return false, nil, err
	}
	defer func() { le.db.release(conn, err) }()
	direct, err := le.db.naming.Direct(ctx, conn.Value)
	if err != nil {
		return false, nil, err
	}

	// Session locks ignore a rollback, so each is recorded as soon as its answer is read.
	locks := locksOf(conn.Value)
	var list []statement
	for _, ended := range le.attendance.Ended(locks) {
		list = append(list, onLock(queryUnlock, ended, func(bool) { delete(locks, ended) }))
	}
	if direct && !locks[f] {
		list = append(list, onLock(queryLock, f, func(got bool) {
			if got {
				locks[f] = true
			}
		}))
	}
	for _, other := range watched {
		list = append(list, onLock(queryLockIsFree, other, func(free bool) {
			if free {
				absent = append(absent, other.Instance)
			}
		}))
	}
	if len(list) > 0 {
		err = le.sendLocks(ctx, conn.Value, direct, list)
	}
	if locks[f] {
		conn.Keep()
	}
	return direct && locks[f], absent, err
}

// sendLocks runs statements about advisory locks. They read no table, so no setting concerns them.
// Only a pooler needs BEGIN, because it may send a lone SELECT to a replica.
func (le *leaser) sendLocks(ctx context.Context, pg *pgconn.PgConn, direct bool, list []statement) error {
	if !direct {
		return pipeline(ctx, pg, append(beginOn(pg, list...), commit))
	}
	err := le.db.nameOnce(ctx, pg, list)
	if err == nil {
		err = pipeline(ctx, pg, list)
	}
	le.db.naming.Note(err)
	return err
}

// onLock is a statement about the lock of a lease, which answers with a boolean.
func onLock(sql string, f driver.Fence, answer func(bool)) statement {
	return statement{sql: sql, params: []param{int8Param(lease.Key(f))}, row: func(v [][]byte) error {
		answer(boolValue(v[0]))
		return nil
	}}
}

// locksOf returns the advisory locks that a connection holds.
func locksOf(pg *pgconn.PgConn) lease.Locks {
	data := pg.CustomData()
	locks, ok := data[locksKey].(lease.Locks)
	if !ok {
		locks = lease.Locks{}
		data[locksKey] = locks
	}
	return locks
}
