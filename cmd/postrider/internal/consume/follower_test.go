package consume

import (
	"context"
	"maps"
	"testing"

	"github.com/postrider/postrider/internal/receive/sourcelog"
	"github.com/postrider/postrider/internal/test/testutil"
)

// positionedTable has the positions that its reader has last stored.
type positionedTable struct {
	*memoryTable
	of *writer
}

func (p positionedTable) Positions(context.Context, string) (map[string]int64, error) {
	return maps.Clone(p.of.positions), nil
}

// fixedLog is one partition whose offsets are no counts, as in Redis.
type fixedLog struct {
	sourcelog.Log
	partition sourcelog.Partition
}

func (l fixedLog) Partitions(context.Context) ([]sourcelog.Partition, error) {
	return []sourcelog.Partition{l.partition}, nil
}

// The consumer was rewound from 100 to 10.
func TestTheLossOfWithdrawnEventsIsCounted(t *testing.T) {
	for name, c := range map[string]struct {
		withdrawn, first, end, epoch int64
		rewound                      int64 // afterwards
		lost                         bool
	}{
		"nothing is removed":                    {withdrawn: 50, end: 100, rewound: 100},
		"delivered events are trimmed":          {withdrawn: 50, first: 50, end: 100, rewound: 100},
		"a withdrawn event is trimmed":          {withdrawn: 50, first: 51, end: 100, rewound: 100, lost: true},
		"nothing was withdrawn":                 {withdrawn: 100, first: 90, end: 100, rewound: 100},
		"the tail is lost":                      {withdrawn: 50, end: 80, rewound: 80, lost: true},
		"a tail of delivered events is lost":    {withdrawn: 100, end: 80, rewound: 80},
		"the topic is recreated":                {withdrawn: 50, end: 200, epoch: 1 << 40, lost: true},
		"it is recreated without such an event": {withdrawn: 100, end: 200, epoch: 1 << 40},
	} {
		chain := newChain()
		chain.Table = positionedTable{chain.table, chain.writer}
		chain.positions = sourcelog.Positions{"log": 10, "log" + sourcelog.Epoch: 1, "log" + sourcelog.Rewound: 100, "log" + sourcelog.Withdrawn: c.withdrawn}
		p := sourcelog.Partition{Name: "log", Epoch: max(c.epoch, 1), First: c.first, End: c.end, Acked: c.end}
		f := &follower{writer: chain.writer, log: fixedLog{partition: p}, earliest: sourcelog.Earliest{}}
		f.survey(t.Context(), sourcelog.Place{})
		f.survey(t.Context(), sourcelog.Place{})
		if f.positions["log"] < p.First {
			testutil.Must(t, f.step(t.Context(), "log", p.End))
		}
		if removed, until := f.removed.Load(), f.positions["log"+sourcelog.Rewound]; (removed == 1) != c.lost || removed > 1 || until != c.rewound {
			t.Errorf("%s: %d removed, and the rewind ends at %d; want a loss: %t, and %d", name, removed, until, c.lost, c.rewound)
		}
	}
}
