package retention

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestBatch_ShrinksUntilItFinishesAndGrowsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Batch
		for _, c := range []struct {
			perRow time.Duration
			want   int
		}{{50 * time.Millisecond, 19}, {5 * time.Second, 1}, {0, 5000}} {
			var last int
			var err error
			for range 15 {
				err = b.Run(5000, 5000, func(rows int) error {
					ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
					defer cancel()
					last = rows
					time.Sleep(time.Duration(rows) * c.perRow)
					return ctx.Err()
				})
			}
			if err != nil || last != c.want {
				t.Errorf("at %v a row: %d rows, %v; want %d", c.perRow, last, err, c.want)
			}
		}
	})
}
