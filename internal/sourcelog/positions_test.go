package sourcelog

import (
	"maps"
	"testing"
)

func TestAlignGivesEachPartitionAPosition(t *testing.T) {
	p := Positions{"read": 20, "recreated": 99, "caught up": 20, "caught up" + Rewound: 20}
	var all []Partition
	for name, acked := range map[string]int64{"read": 30, "recreated": 12, "caught up": 20, "taken over": 30, "busy": Unknown, "arrived": Unknown} {
		all = append(all, Partition{Name: name, Topic: name, First: 10, Acked: acked, End: 40})
	}
	all = append(all, Partition{Name: "added", Topic: "read", First: 10, Acked: 40, End: 40})
	p.Apply(p.Align(all, Place{Partition: "arrived", Offset: 17}))
	if want := (Positions{"read": 20, "recreated": 12, "caught up": 20, "caught up" + Rewound: 0, "taken over": 30, "arrived": 17, "added": 10}); !maps.Equal(p, want) {
		t.Errorf("positions %v, want %v", p, want)
	}
}
