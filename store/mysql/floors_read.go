package mysql

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/store/internal/horizon"
)

const (
	// freshRows bounds the rows above the horizon in which a read looks for its topics.
	freshRows = 2000
	// reportFloorsAge bounds how long a report may omit a row that has appeared below a floor.
	reportFloorsAge = 10 * time.Second
)

var errBelowFloor = errors.New("a ready row lies below its floor")

// usable returns the floors unless their proof was revoked, and otherwise nil.
func (fl *floorer) usable(floors *horizon.Floors) *horizon.Floors {
	if !fl.proof.Current().Vouches(floors) {
		return nil
	}
	return floors
}

// forReport returns recent floors of all lanes if fetches use floors, and otherwise nil.
func (fl *floorer) forReport() *horizon.Floors {
	last := fl.ofAllLanes.Load()
	if last == nil || fl.inUse.Load() == nil || time.Since(last.at) > reportFloorsAge {
		return nil
	}
	return fl.usable(&last.Floors)
}

// read calls try with the floors. If try finds them wrong or cannot check them, read revokes the
// proof and calls it again with nil.
func (fl *floorer) read(floors *horizon.Floors, try func(*horizon.Floors) error) error {
	floors = fl.usable(floors)
	err := try(floors)
	if floors != nil && (errors.Is(err, errBelowFloor) || lacksIndex(err)) {
		fl.proof.Revoke()
		return try(nil)
	}
	return err
}

// lacksIndex reports whether a statement named an index that is missing or newer than its snapshot.
func lacksIndex(err error) bool {
	const keyDoesNotExist, tableDefinitionChanged = 1176, 1412
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && (e.Number == keyDoesNotExist || e.Number == tableDefinitionChanged)
}

// checkKeys returns a statement that finds the first ready row of each key, and fails with
// errBelowFloor if the floors hide one. rows has the id of any one row of each key. first may be nil.
// The third column of the answer is the value of closed for each of those rows.
func (fl *floorer) checkKeys(floors *horizon.Floors, rows, first map[storeapi.Key]int64, closed rawSQL) statement {
	keys, ids := make(map[int64]storeapi.Key, len(rows)), make([]storeapi.RowID, 0, len(rows))
	for k, id := range rows {
		keys[id], ids = k, append(ids, storeapi.IntID(id))
	}
	return statement{bind(fl.db.sql.firstOfKey, closed, hasID(ids)), func(v row) error {
		switch k, id := keys[integer(v[0])], integer(v[1]); {
		case v[1] == nil:
		case id < floors.Of(k.Topic):
			return errBelowFloor
		case first != nil:
			first[k] = id
		}
		return nil
	}}
}

// The check of a key takes longer with each of its delivered events that the server keeps. Rarer
// fetches do not save that time unless they bring a key twice, so charging it would only add
// latency. A key that exceeds slowKeyCheck recurs often, and the rest of its time is charged.
const (
	quickKeyCheck = 25 * time.Microsecond
	slowKeyCheck  = 150 * time.Microsecond
)

// checkCost tells the time for the keys of a check from that of its round trip.
type checkCost struct{ fastest atomic.Int64 }

// exempt returns the part of a check's time that the read budget must not count.
func (c *checkCost) exempt(keys int, took time.Duration) time.Duration {
	fastest := min(cmp.Or(time.Duration(c.fastest.Load()), took), took)
	c.fastest.Store(int64(fastest))
	return min(max(took-fastest, quickKeyCheck*time.Duration(keys)), slowKeyCheck*time.Duration(keys))
}

// aboveFloor is the condition that starts a scan of a topic's ready rows at its floor.
func aboveFloor(floors *horizon.Floors, topic string) rawSQL {
	if floors == nil {
		return ""
	}
	return rawSQL(bind(" AND o.id >= ?"+inRangeOnly, floors.Of(topic)))
}

// freshTopics collects the answer of queryFresh.
//
// A read asks a topic for no more rows than were counted here. MariaDB notices the end of a range
// only at a live row, so a search for one more would pass the dead rows of the next topic.
type freshTopics struct {
	topics map[string]freshTopic
	rows   int
}

// freshTopic describes a topic's ready rows above the horizon.
type freshTopic struct {
	first int64
	rows  int
}

func (f *freshTopics) read(v row) error {
	if f.rows++; integer(v[2]) == 0 {
		return nil
	}
	if f.topics == nil {
		f.topics = map[string]freshTopic{}
	}
	name := text(v[0])
	t := f.topics[name]
	if t.rows++; t.rows == 1 {
		t.first = integer(v[1])
	}
	f.topics[name] = t
	return nil
}

// with returns the topics that may have ready rows on either side of the horizon, and whether
// these are all.
func (f *freshTopics) with(floors *horizon.Floors) (topics []string, complete bool) {
	if floors == nil || f.rows >= freshRows {
		return nil, false
	}
	topics = slices.AppendSeq(floors.Behind(nil), maps.Keys(f.topics))
	slices.Sort(topics)
	return slices.Compact(topics), true
}

// atMost returns the number of a topic's ready rows if all were counted, and otherwise math.MaxInt.
func (f *freshTopics) atMost(floors *horizon.Floors, topic string) int {
	if floors == nil || f.rows >= freshRows || floors.Of(topic) <= floors.High.Int() {
		return math.MaxInt
	}
	return f.topics[topic].rows
}
