package relay

import (
	"strconv"
	"strings"
	"testing"
)

// Types made of ids must not fill memory, and what was counted under a name goes on
// being counted there.
func TestTally_IsBounded(t *testing.T) {
	t.Parallel()
	var counted tally
	rows := make([]Row, talliedPairs+500)
	for i := range rows {
		rows[i] = Row{Key: Key{Topic: "t"}, Type: strconv.Itoa(i)}
	}
	for range 2 {
		counted.add(len(rows), func(i int) *Row { return &rows[i] })
	}
	got := counted.counts()
	if len(got) != talliedPairs+1 || got[0] != (TypeCount{Topic: "t", Type: "0", Count: 2}) || got[talliedPairs] != (TypeCount{Topic: OtherTypes, Type: OtherTypes, Count: 1000}) {
		t.Errorf("%d pairs, the first %+v, the last %+v", len(got), got[0], got[len(got)-1])
	}
}

func TestTally_CutsLongTypes(t *testing.T) {
	t.Parallel()
	var counted tally
	long := strings.Repeat("é", 100_000)
	counted.add(2, func(i int) *Row { return &Row{Key: Key{Topic: "t"}, Type: long + strconv.Itoa(i)} })
	if got := counted.counts(); len(got) != 1 || got[0] != (TypeCount{Topic: "t", Type: long[:254], Count: 2}) {
		t.Errorf("%d pairs, the first with a type of %d bytes", len(got), len(got[0].Type))
	}
}
