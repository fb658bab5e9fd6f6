package verify

import (
	"slices"
	"testing"
)

func TestLedger_SeesEachKindOfHarm(t *testing.T) {
	t.Parallel()
	var all []string // the first and the last are of one key
	for n := range keys + 1 {
		all = append(all, payloadOf(n))
	}
	for name, c := range map[string]struct {
		received []string
		want     [3]int // lost, invented, out of order
	}{
		"repeated":          {slices.Concat(all, all), [3]int{}},
		"keys change place": {slices.Concat(all[1:3], all[:1], all[3:]), [3]int{}},
		"missing":           {all[1:], [3]int{1, 0, 0}},
		"never committed":   {slices.Concat(all, []string{`{"rolled_back":true}`, payloadOf(keys + 1), payloadOf(-1)}), [3]int{0, 3, 0}},
		"altered":           {slices.Concat([]string{all[0] + " "}, all[1:]), [3]int{1, 1, 0}},
		"overtaken":         {slices.Concat(all[1:], all[:1]), [3]int{0, 0, 1}},
	} {
		l := newLedger(len(all), 0)
		for _, payload := range c.received {
			l.receive([]byte(payload))
		}
		if got := [3]int{l.Lost, l.Invented, l.OutOfOrder}; got != c.want || l.Fine() != (got == [3]int{}) || l.Received != len(c.received) {
			t.Errorf("%s: %s", name, l)
		}
	}
}
