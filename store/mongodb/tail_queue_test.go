package mongodb

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/store/internal/horizon"
	"github.com/postrider/postrider/store/internal/rules"
)

func tick(n int) bson.Timestamp { return bson.Timestamp{T: 1, I: uint32(n)} }

func changeOf(t *testing.T, commit int, kind string, fields bson.M) change {
	t.Helper()
	raw, err := bson.Marshal(and(fields, bson.M{"operationType": kind, "clusterTime": tick(commit), "ns": bson.M{"coll": "outbox"}}))
	testutil.Must(t, err)
	return decodeChange(raw, "outbox")
}

// insertOf has its seq as its payload.
func insertOf(t *testing.T, commit, seq int) change {
	t.Helper()
	return changeOf(t, commit, "insert", bson.M{"fullDocument": and(document(new(event("k", strconv.Itoa(seq)))), bson.M{"seq": tick(seq)})})
}

// The reader follows the relay's rules: it fetches after a gap, and sometimes without one.
func TestQueue_GivesEachRowOnceAndInOrderWithinItsLimit(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 1))
		q := &queue{limit: 10 * rules.RowSize(new(event("k", "100"))), freshFor: time.Hour}
		var log []change
		var written, got []string
		commit, read := 0, 0
		fetch := func() { got = slices.Clone(written); q.cover(coverage{upTo: tick(commit)}) }
		for step := 0; step < 200 || len(got) < len(written); step++ {
			switch n := random.IntN(20); {
			case n < 6 && step < 200:
				commit++
				for range 1 + random.IntN(3) {
					if random.IntN(20) == 0 {
						log = append(log, changeOf(t, commit, "update", nil))
					}
					log, written = append(log, insertOf(t, commit, len(written))), append(written, strconv.Itoa(len(written)))
				}
			case n < 13:
				end := len(log)
				if n == 12 {
					end = read + random.IntN(end-read+1)
				}
				q.add(log[read:end], end == len(log), time.Now())
				read = end
			case n == 13 && step < 200:
				fetch()
			default:
				out, _ := q.take(1+random.IntN(5), 0)
				if got = append(got, payloads(out.Rows)...); out.Gap {
					fetch()
				}
			}
			if len(got) > len(written) || !slices.Equal(got, written[:len(got)]) || q.bytes > q.limit || len(q.rows) > 10 || step > 5000 {
				t.Fatalf("seed %d, step %d: %d rows of %d bytes are queued, and got %v", seed, step, len(q.rows), q.bytes, got)
			}
		}
	}
}

// An operator may have cancelled the event meanwhile.
func TestQueue_LeavesAStaleRowToAFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for i, c := range []struct{ lag, wait time.Duration }{{0, freshFor}, {0, freshFor + 1}, {freshFor + 1, 0}} {
			q := &queue{limit: 1 << 20, freshFor: freshFor}
			q.add([]change{insertOf(t, 1, 1)}, true, time.Now().Add(-c.lag))
			time.Sleep(c.wait)
			if out, _ := q.take(10, 0); out.Gap != (i > 0) || out.Gap != (len(out.Rows) == 0) {
				t.Errorf("%+v: %+v", c, out)
			}
		}
	})
}

func TestTailFloors_AreLoweredByChangesDuringTheirSearch(t *testing.T) {
	t.Parallel()
	update := func(set bson.M, removed ...string) change {
		return changeOf(t, 101, "update", bson.M{"updateDescription": bson.M{"updatedFields": set, "removedFields": removed}})
	}
	for name, c := range map[string]struct {
		change change
		high   int // 0 for no floors
	}{
		"a new event":   {insertOf(t, 101, 100), 50},
		"a late commit": {insertOf(t, 101, 20), 19},
		"a mark":        {update(bson.M{"held": "retry"}, "retry_at"), 50},
		"a promotion":   {update(bson.M{"seq": tick(100)}, "scheduled"), 50},
		"a release":     {update(bson.M{}, "held"), 0},
		"a delete":      {changeOf(t, 101, "delete", nil), 50},
		"a new topic":   {update(bson.M{"topic": "t"}), 0},
	} {
		for _, during := range []bool{true, false} {
			var f tailFloors
			steps := []func(){
				func() { f.endSearch(&horizon.Floors{High: mongobase.IDOf(tick(50))}, tick(100)) },
				func() { f.apply([]change{c.change}, tick(101)) },
			}
			if f.beginSearch(); during {
				slices.Reverse(steps)
			}
			steps[0]()
			steps[1]()
			if got := f.await(t.Context(), tick(101)); (got == nil) != (c.high == 0) || got != nil && got.High != mongobase.IDOf(tick(c.high)) {
				t.Errorf("%s, during the search %v: floors %+v", name, during, got)
			}
		}
	}
}

func TestTailFloors_HoldOnlyAsFarAsTheStreamHasRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f tailFloors
		f.endSearch(&horizon.Floors{High: storeapi.IntID(1)}, tick(10))
		time.AfterFunc(tailWait, func() { f.apply(nil, tick(20)) })
		if f.await(t.Context(), tick(20)) == nil || f.await(t.Context(), tick(9)) != nil {
			t.Error("want floors from their snapshot to the stream's position")
		}
		if f.await(t.Context(), tick(21)) != nil || f.latest().floors != nil {
			t.Error("a late stream has kept its floors")
		}
	})
}
