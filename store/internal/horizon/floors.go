package horizon

import (
	"math"
	"slices"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

// Floors say where the ready rows of some lanes begin. A nil *Floors rules out no row.
type Floors struct {
	// Topics has the lowest id worth reading for each topic that may have ready rows up to High.
	Topics map[string]storeapi.RowID
	// High is the horizon at which the floors were computed.
	High storeapi.RowID
	// Lanes is nil if the floors are those of all lanes.
	Lanes *driver.Lanes
}

// FloorsOf returns the floors of a fetch, or nil if it has none.
func FloorsOf(q storeapi.FetchQuery) *Floors {
	if q.Floors == nil {
		return nil
	}
	f := &Floors{Topics: q.Floors, High: q.High}
	if q.Lanes != nil && *q.Lanes != storeapi.AllLanes {
		f.Lanes = new(*q.Lanes)
	}
	return f
}

// Of returns the lowest id that a ready row of the topic can have.
func (f *Floors) Of(topic string) int64 {
	if f == nil {
		return math.MinInt64
	}
	if floor, ok := f.Topics[topic]; ok {
		return floor.Int()
	}
	return f.High.Int() + 1
}

// Behind returns, in order, the topics that may have ready rows up to High. f must not be nil.
func (f *Floors) Behind(without []string) (topics []string) {
	for topic, floor := range f.Topics {
		if floor.Int() <= f.High.Int() && !slices.Contains(without, topic) {
			topics = append(topics, topic)
		}
	}
	slices.Sort(topics)
	return topics
}

// ForKeys returns f if its lanes include all keys that are not empty, and otherwise nil.
func (f *Floors) ForKeys(keys []storeapi.Key) *Floors {
	foreign := func(k storeapi.Key) bool { return k.Key != "" && !f.Lanes.Has(storeapi.LaneOf(k.Key, [16]byte{})) }
	if f == nil || f.Lanes != nil && slices.ContainsFunc(keys, foreign) {
		return nil
	}
	return f
}

// ForAllLanes returns f if it leaves out no lane, and otherwise nil.
func (f *Floors) ForAllLanes() *Floors {
	if f == nil || f.Lanes != nil {
		return nil
	}
	return f
}

// High returns the horizon as the upTo of [storeapi.Floorer].
func (h Horizon) High() storeapi.RowID { return storeapi.RowID{Hi: h.Epoch, Lo: uint64(h.ID)} }

// Vouches reports whether the floors are valid as long as the horizon holds.
func (h Horizon) Vouches(f *Floors) bool {
	return f != nil && h.ID > 0 && f.High.Hi == h.Epoch && f.High.Int() <= h.ID
}
