package consume

import (
	"maps"
	"testing"

	"github.com/postrider/postrider/internal/sourcelog"
)

func TestAlignGivesEachPartitionAPosition(t *testing.T) {
	p := positions{"read": 20, "recreated": 99, "caught up": 20, "caught up" + rewound: 20}
	var all []sourcelog.Partition
	for name, acked := range map[string]int64{"read": 30, "recreated": 12, "caught up": 20, "taken over": 30, "busy": sourcelog.Unknown, "arrived": sourcelog.Unknown} {
		all = append(all, sourcelog.Partition{Name: name, Topic: name, First: 10, Acked: acked, End: 40})
	}
	all = append(all, sourcelog.Partition{Name: "added", Topic: "read", First: 10, Acked: 40, End: 40})
	p.apply(p.align(all, sourcelog.Place{Partition: "arrived", Offset: 17}))
	if want := (positions{"read": 20, "recreated": 12, "caught up": 20, "caught up" + rewound: 0, "taken over": 30, "arrived": 17, "added": 10}); !maps.Equal(p, want) {
		t.Errorf("positions %v, want %v", p, want)
	}
}
