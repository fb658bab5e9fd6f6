package redelivery

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

func TestGuard(t *testing.T) {
	for _, c := range []struct {
		limit, failed int
		alone, stops  bool
	}{
		{limit: 10, failed: 0},
		{limit: 10, failed: 2},
		{limit: 10, failed: 3, alone: true},
		{limit: 10, failed: 7, alone: true, stops: true},
		{limit: 10, failed: 11, alone: true},
		{limit: 0, failed: 7, alone: true},
	} {
		var g Guard
		var log testutil.Buffer
		limit := Limit{Default: c.limit, Remedy: "lift it"}
		acknowledged := g.Arrive(log.Logger(), limit, c.failed)
		if (acknowledged != nil) != c.alone || strings.Contains(log.String(), "lift it") != c.alone {
			t.Fatalf("%+v: alone: %t, log: %s", c, acknowledged != nil, log.String())
		}
		if err := g.Check(limit); (err != nil) != c.stops {
			t.Errorf("%+v: %v", c, err)
		}
		if c.alone {
			acknowledged()
			testutil.Must(t, g.Check(limit))
		}
	}
}
