package postgres

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/busykeys"
	"github.com/postrider/postrider/store/internal/horizon"
	"github.com/postrider/postrider/store/internal/limits"
)

// # Logged is not visible
//
// A commit is in the log before any session sees its rows: for microseconds, or for as long
// as a synchronous standby is away. A row that the stream has waits in it until then. But a
// row that it lacks, from before the slot or dropped for room, is in neither place meanwhile,
// and a fetch that finds nothing proves nothing.
//
//	dropping ── Next ──► keeping, with a gap ── its writers have ended ──► whole
//	    ▲                        │                                           │
//	    └──────── full ──────────┴───────────────────────────────────────────┘
//
// A transaction holds its lock on the outbox until it is visible. So those that the stream
// lacks are among the holders of that lock at the time when it keeps rows again, and the gap is
// reported until all of these have ended. A new stream is dropping: one rule serves both cases.
type stream struct {
	db    *client
	limit int64

	mu       sync.Mutex
	rows     []logged
	bytes    int64
	dropping bool

	// Of Next alone:
	gap     bool
	writers []string // that the gap waits for; nil until they were looked for
}

// logged is a row as the log has it.
type logged struct {
	storeapi.Row
	xid    uint32
	size   int64
	digest [sha256.Size]byte
}

// What a row and each of its headers cost in memory beside their bytes.
const (
	loggedOverhead = 512
	headerOverhead = 64
)

func newStream(db *client, limit int64) *stream {
	return &stream{db: db, limit: limit, dropping: true}
}

// keeps reports whether the rows of a transaction that begins are wanted.
func (st *stream) keeps() bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return !st.dropping
}

// add keeps a row, or drops all if it does not fit, and reports which.
func (st *stream) add(e logged) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.bytes += e.size; st.bytes > st.limit {
		st.rows, st.bytes, st.dropping = nil, 0, true
		return false
	}
	st.rows = append(st.rows, e)
	return true
}

// drop drops all rows, which is a gap.
func (st *stream) drop() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.rows, st.bytes, st.dropping = nil, 0, true
}

// first returns the first rows, which stay in the stream.
func (st *stream) first(rows int, bytes int64) []logged {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.dropping {
		st.dropping, st.gap, st.writers = false, true, nil
	}
	n := 0
	for ; n < min(rows, len(st.rows)); n++ {
		if bytes -= st.rows[n].size; bytes < 0 && n > 0 {
			break
		}
	}
	return st.rows[:n:n]
}

// remove takes those of the first n rows out that a snapshot sees. It reports whether others
// follow, and whether some stay.
func (st *stream) remove(n int, s snapshot) (more, waiting bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.dropping {
		return true, false
	}
	stay := len(slices.DeleteFunc(st.rows[:n], func(e logged) bool {
		if !s.sees(e.xid) {
			return false
		}
		st.bytes -= e.size
		return true
	}))
	st.rows = slices.Delete(st.rows, stay, n)
	return stay < n && stay < len(st.rows), stay > 0
}

// Next implements storeapi.Stream.
func (st *stream) Next(ctx context.Context, q storeapi.StreamQuery) (out storeapi.Tailed, err error) {
	first := st.first(q.Rows, q.Bytes)
	if st.gap {
		err := st.awaitWriters(ctx)
		return storeapi.Tailed{Gap: true, Waiting: st.gap}, wrap("tail", err)
	}
	if len(first) == 0 {
		return out, nil
	}
	table, err := lookUp(ctx, st.db, first, q.WithoutRecords)
	if err != nil {
		return out, wrap("tail", err)
	}
	out.Now, out.Paused = table.now, table.paused
	for _, e := range first {
		switch state, found := table.rows[e.ID]; {
		case !found || state.event != e.EventID || state.held:
		case state.digest != e.digest: // updated, perhaps by its own transaction: the log has inserts only
			out.Gap = true
		case e.Available.After(e.Queued):
			if wait := min(max(e.Available.Sub(table.now), time.Microsecond), limits.LongestNext); out.Next == 0 || wait < out.Next {
				out.Next = wait
			}
		case state.closed:
			out.Closed = append(out.Closed, storeapi.Row{Ref: e.Ref, Key: e.Key})
		default:
			e.Attempts, e.LastError, e.Failures = state.attempts, state.lastError, state.failures
			out.Rows = append(out.Rows, e.Row)
		}
	}
	if out.Gap { // none may pass it; all are visible, so the next fetch brings them
		out.Rows, out.Closed = nil, nil
	}
	out.More, out.Waiting = st.remove(len(first), table.snapshot)
	return out, nil
}

// awaitWriters looks who of the gap's writers is left, and closes it if nobody is.
func (st *stream) awaitWriters(ctx context.Context) error {
	var open []string
	if err := st.db.run(ctx, nil, st.db.sql.listWriters(&open)); err != nil {
		return err
	}
	if st.writers == nil {
		st.writers = open
	}
	st.writers = horizon.StillOpen(st.writers, open)
	st.gap = len(st.writers) > 0
	return nil
}

func (c Config) lookUpStatement(ids []storeapi.RowID, withoutRecords bool) statement {
	params, sampleParam := []param{idArray(ids)}, ""
	if sample := busykeys.Sample(ids); sample != nil {
		params, sampleParam = append(params, idArray(sample)), "$2"
	}
	return statement{sql: c.expand(queryLookUp(controlsOf(withoutRecords), sampleParam)), params: params}
}

// lookedUp is the answer of queryLookUp.
type lookedUp struct {
	rows     map[storeapi.RowID]rowState
	snapshot snapshot
	paused   []storeapi.Control
	now      time.Time
}

// rowState is what the table knows of a row and the log does not.
type rowState struct {
	event        outbox.ID
	digest       [sha256.Size]byte
	held, closed bool
	attempts     int
	lastError    string
	failures     storeapi.Failures
}

// lookUpSettings are those of fetchSettings that matter without a join.
var lookUpSettings = []setting{{"enable_seqscan", "off"}, {"enable_bitmapscan", "off"}, {"jit", "off"}}

func lookUp(ctx context.Context, db *client, rows []logged, withoutRecords bool) (lookedUp, error) {
	out := lookedUp{rows: make(map[storeapi.RowID]rowState, len(rows))}
	var status struct {
		fetchStatusRow
		Snapshot string
	}
	ids := make([]storeapi.RowID, len(rows))
	for i := range rows {
		ids[i] = rows[i].ID
	}
	st := db.cfg.lookUpStatement(ids, withoutRecords)
	st.row = func(v [][]byte) error {
		if v[0] == nil {
			out.now = timestamp(v[6])
			return json.Unmarshal(v[5], &status)
		}
		state := rowState{held: boolValue(v[2]), closed: boolValue(v[3]), attempts: int(int4Value(v[4])), lastError: string(v[5])}
		state.failures = storeapi.DecodeFailures(state.lastError, string(v[8]))
		copy(state.event[:], v[1])
		copy(state.digest[:], v[7])
		out.rows[storeapi.IntID(int8Value(v[0]))] = state
		return nil
	}
	err := db.poll(ctx, lookUpSettings, st)
	if err != nil {
		return out, err
	}
	if !status.Primary {
		db.distrust()
		return out, errNotPrimary
	}
	out.paused = status.controls()
	out.snapshot, err = parseSnapshot(status.Snapshot)
	return out, err
}

// snapshot is a pg_snapshot, with transaction ids cut to the 32 bits that the log has.
type snapshot struct {
	xmax    uint32
	running []uint32
}

// parseSnapshot reads "xmin:xmax:running,running".
func parseSnapshot(text string) (snapshot, error) {
	var xids []uint32
	for field := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ':' || r == ',' }) {
		xid, err := strconv.ParseUint(field, 10, 64)
		if err != nil {
			return snapshot{}, fmt.Errorf("snapshot: %w", errResult)
		}
		xids = append(xids, uint32(xid))
	}
	if len(xids) < 2 {
		return snapshot{}, fmt.Errorf("snapshot: %w", errResult)
	}
	return snapshot{xmax: xids[1], running: xids[2:]}, nil
}

// sees reports whether a committed transaction is visible. Ids wrap around.
func (s snapshot) sees(xid uint32) bool {
	return int32(xid-s.xmax) < 0 && !slices.Contains(s.running, xid)
}
