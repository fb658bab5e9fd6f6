package memory

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/outbox"
)

// tables is the content of a database: everything that a backup would hold.
type tables struct {
	sequence    int64     // the last id drawn
	rows        []*record // committed and pending, by id
	delivered   []Delivered
	dead        []Dead
	controls    []storeapi.Control
	members     map[string]*member
	lanes       [256]lane
	epochs      int64          // the last epoch given out
	erased      []storeapi.Ref // the delivered and dead rows that have lost their content
	settlements int64
	journal     journal
	places      string

	checkpoints map[string]string // by broker; replaced, never changed
}

// record is a row of the outbox.
type record struct {
	storeapi.Row
	held    storeapi.Held
	retryAt time.Time
	claimed bool                  // by a Compete that is under way
	lane    uint8                 // set when the row enters the table
	first   operate.FirstDelivery // if it was replayed
}

// Delivered is a row of the history.
type Delivered struct {
	storeapi.Row
	At time.Time

	first operate.FirstDelivery
}

// Dead is a dead letter.
type Dead struct {
	storeapi.Row
	Class, Cause string
	At           time.Time

	first operate.FirstDelivery
}

// Held is a held row.
type Held struct {
	storeapi.Row
	State   storeapi.Held
	RetryAt time.Time // zero unless State is storeapi.HeldRetry
}

func (t *tables) draw() storeapi.RowID {
	t.sequence++
	return storeapi.IntID(t.sequence)
}

// eventID makes an event id that is the same in each run. It is not part of the
// tables: a restored database draws ids again, but never event ids.
func (d *Database) eventID() (id outbox.ID) {
	d.events++
	sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte(d.cfg.Name), d.events))
	copy(id[:], sum[:])
	return id
}

// scheduled: not yet in its place in the order, by the writer's wish. A row
// that is due stays scheduled until it is promoted.
func (r *record) scheduled() bool { return r.held == "" && r.Available.After(r.Queued) }

// ready: in its place and not held.
func (r *record) ready() bool { return r.held == "" && !r.scheduled() }

// waits: held until a later moment, or until an operator acts.
func (r *record) waits(v view) bool { return r.held == storeapi.HeldBlocked || r.wait(v) > 0 }

// wait is how long until the row's retry. One that lies too far ahead counts as due, as in a
// store whose clock can be set back.
func (r *record) wait(v view) time.Duration {
	if wait := r.retryAt.Sub(v.now); wait > 0 && wait <= v.LongestWait {
		return wait
	}
	return 0
}

// view is the time and the limits of one call.
type view struct {
	storeapi.Limits
	now time.Time
}

func viewOf(ctx context.Context) view { return view{storeapi.LimitsOf(ctx), time.Now()} }

// headerBytes bounds the headers of a row, as in the other stores.
const headerBytes = 1 << 20

// load returns the row as the relay gets it. It shares nothing with r.
func (r *record) load(v view) storeapi.Row {
	row := record{Row: r.within(v)}
	return row.copy()
}

// within returns the row without what the limits forbid to load.
func (r *record) within(v view) storeapi.Row {
	row, headers := r.Row, 0
	for name, value := range r.Headers {
		headers += len(name) + len(value) + len(`"":"",`)
	}
	switch largest := int64(max(len(r.Payload), headers, len(r.Type), len(r.ContentType))); {
	case largest > v.RowBytes:
		row.Unloaded, row.Payload, row.Headers = largest, nil, nil
		if int64(len(row.Type)) > v.RowBytes {
			row.Type = ""
		}
		if int64(len(row.ContentType)) > v.RowBytes {
			row.ContentType = ""
		}
	case headers > headerBytes:
		row.Flaw, row.Headers = "its headers are larger than 1 MiB", nil
	}
	return row
}

func (r *record) copy() storeapi.Row {
	row := r.Row
	row.Payload = slices.Clone(row.Payload)
	row.Headers = maps.Clone(row.Headers)
	return row
}

func (r *record) size() int64 {
	n := len(r.Topic) + len(r.Key.Key) + len(r.Type) + len(r.ContentType) + len(r.Payload)
	for k, v := range r.Headers {
		n += len(k) + len(v)
	}
	return int64(n)
}

func byID(r *record, id storeapi.RowID) int { return cmp.Compare(r.ID.Int(), id.Int()) }

func (t *tables) add(r *record) {
	r.lane = storeapi.LaneOf(r.Key.Key, r.EventID)
	i, _ := slices.BinarySearchFunc(t.rows, r.ID, byID)
	t.rows = slices.Insert(t.rows, i, r)
}

// remove moves the rows before r, because a backlog lies after it.
func (t *tables) remove(r *record) {
	if i, found := slices.BinarySearchFunc(t.rows, r.ID, byID); found {
		copy(t.rows[1:], t.rows[:i])
		t.rows[0] = nil
		t.rows = t.rows[1:]
	}
}

// find returns the row that ref names in full, or nil.
func (t *tables) find(ref storeapi.Ref) *record {
	i, found := slices.BinarySearchFunc(t.rows, ref.ID, byID)
	if !found || t.rows[i].EventID != ref.EventID || t.rows[i].Generation != ref.Generation {
		return nil
	}
	return t.rows[i]
}

func compareKeys(a, b storeapi.Key) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Key, b.Key))
}
