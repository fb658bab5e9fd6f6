package consume

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// agedLog has one partition for each timestamp.
type agedLog struct {
	sourcelog.Log
	times      []time.Time
	incomplete bool
}

func (agedLog) Close() {}

func (l agedLog) Partitions(context.Context) (all []sourcelog.Partition, _ error) {
	for i := range int64(len(l.times)) {
		all = append(all, sourcelog.Partition{First: i, End: i + 1, Incomplete: l.incomplete})
	}
	return all, nil
}

func (l agedLog) Read(_ context.Context, _ sourcelog.Partition, from, to int64, _ int) ([]sourcelog.Record, int64, error) {
	return []sourcelog.Record{{Delivery: consumer.Delivery{Time: l.times[from]}}}, to, nil
}

type agedSource struct {
	consumer.Client
	times      []time.Time
	incomplete bool
}

func (s agedSource) Log() sourcelog.Log {
	return agedLog{times: s.times, incomplete: s.incomplete}
}

func TestEntriesOutliveTheOldestMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		for name, c := range map[string]struct {
			cfg  Config
			want time.Duration
		}{
			"a queue":      {Config{}, 0},
			"a setting":    {Config{InboxRetention: time.Hour}, time.Hour},
			"no group":     {Config{Source: agedSource{}}, 0},
			"no timestamp": {Config{Source: agedSource{times: []time.Time{now, {}}}}, 0},
			"incomplete":   {Config{Source: agedSource{times: []time.Time{now}, incomplete: true}}, 0},
			"an old one":   {Config{Source: agedSource{times: []time.Time{now, now.Add(-10 * pruneMargin), now}}}, 11 * pruneMargin},
		} {
			if got, err := c.cfg.retention(t.Context()); err != nil || got != c.want {
				t.Errorf("%s: %v, %v, want %v", name, got, err, c.want)
			}
		}
	})
}
