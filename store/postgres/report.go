package postgres

import (
	"context"
	"slices"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/horizon"
)

// reportRows is how many rows a count of one topic and state reads at most.
const reportRows = 10000

// Report implements storeapi.Reporter. A count that reached 10,000 is a lower bound
// and sets Estimated; the oldest event is exact unless 500 pending rows of its topic,
// or 10,000 held ones, stand before it.
func (s *Store) Report(ctx context.Context) (driver.Report, error) {
	if s.db.opened.Load() == nil {
		return driver.Report{}, errNotOpen
	}
	var out driver.Report
	err := s.fetcher.readAbove(ctx, fetchSettings, s.fetcher.forReport(), func(floors *horizon.Floors) statement {
		out = driver.Report{Topics: []driver.TopicReport{}}
		return s.fetcher.count(reportRows, floors, &out)
	})
	if err != nil {
		return driver.Report{}, wrap("report", err)
	}
	return out, nil
}

// count adds up to limit rows of each topic and state to a report.
func (fe *fetcher) count(limit int32, floors *horizon.Floors, out *driver.Report) statement {
	return statement{
		sql:    fe.db.sql.report,
		params: slices.Concat([]param{int4Param(limit)}, namesParams(floors), []param{fe.schedule.Load().under(floors)}),
		row: func(v [][]byte) error {
			t := driver.TopicReport{
				Topic:         string(v[0]),
				PendingEvents: int8Value(v[1]), HeldEvents: int8Value(v[3]), ScheduledEvents: int8Value(v[4]), DeadEvents: int8Value(v[5]),
				OldestPendingSeconds: float64(int8Value(v[2])) / 1e6, CancelledEvents: int8Value(v[8]),
			}
			storeapi.AddTopic(out, t)
			out.BlockedKeys += int8Value(v[6])
			out.Estimated = out.Estimated || boolValue(v[7])
			return nil
		},
	}
}

var _ storeapi.Sizer = (*Store)(nil)

// DiskBytes implements storeapi.Sizer, by the lengths of the tables' files: space that
// vacuum has freed within them counts.
func (s *Store) DiskBytes(ctx context.Context) (n int64, err error) {
	if s.db.opened.Load() == nil {
		return 0, errNotOpen
	}
	tables := []string{s.db.cfg.expand("{{outbox}}"), s.db.cfg.expand("{{delivered}}"), s.db.cfg.expand("{{dead}}")}
	err = s.db.run(ctx, nil, statement{
		sql: queryDiskBytes, params: []param{texts(tables)},
		row: readOne(&n, int8Value),
	})
	if err != nil {
		return 0, wrap("size of the tables", err)
	}
	return n, nil
}
