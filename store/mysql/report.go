package mysql

import (
	"context"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/horizon"
)

const (
	// reportRows is how many rows a count of one topic and state reads at most.
	reportRows = 10000
	// reportTopics is how many topics a report looks at.
	reportTopics = 1000
)

// Report implements storeapi.Reporter. A count that reached 10,000 is a lower bound and
// sets Estimated. It has a connection of its own, so that no fetch waits for it, and
// each statement its own snapshot.
func (s *Store) Report(ctx context.Context) (driver.Report, error) {
	if s.db.opened.Load() == nil {
		return driver.Report{}, errNotOpen
	}
	r := &counts{Report: driver.Report{Topics: []driver.TopicReport{}}, topics: storeapi.Topics{}} // in JSON, no topics are [], not null
	var fresh freshTopics
	names, floors, err := s.topicsToReport(ctx, &fresh)
	if err != nil {
		return driver.Report{}, wrap("report", err)
	}
	var timed, dead int64 // their limits are for all topics together
	err = s.db.run(ctx, report, bind(s.db.sql.reportRest, reportRows, reportRows),
		func(v row) error {
			timed += integer(v[2])
			if integer(v[1]) != 0 { // due, and promoted at the next poll
				r.pending(text(v[0]), integer(v[2]), v[3])
				return nil
			}
			r.topics.Of(text(v[0])).ScheduledEvents = integer(v[2])
			return nil
		},
		func(v row) error {
			dead += integer(v[1])
			t := r.topics.Of(text(v[0]))
			t.DeadEvents, t.CancelledEvents = integer(v[1]), integer(v[2])
			return nil
		})
	r.TopicsCut = len(names) == reportTopics
	r.Estimated = max(timed, dead) >= reportRows || r.TopicsCut
	if err == nil && len(names) > 0 {
		err = s.reportTopicsOf(ctx, names, floors, &fresh, r)
	}
	if err != nil {
		return driver.Report{}, wrap("report", err)
	}
	return r.topics.AddTo(r.Report), nil
}

// topicsToReport lists the topics that may have ready or held rows, and returns the floors that
// hold for them.
func (s *Store) topicsToReport(ctx context.Context, fresh *freshTopics) (names []string, floors *horizon.Floors, err error) {
	err = s.db.bounded(ctx, report, func(ctx context.Context, c *conn) error {
		if floors = s.floorer.forReport(); floors != nil {
			var held []string
			query := bind(s.db.sql.fresh, rawSQL(""), floors.High.Int(), rawSQL(""), freshRows) + ";" + bind(s.db.sql.heldTopics, freshRows)
			if err := c.query(ctx, beginRead+query+commit, fresh.read, readAll(&held, text)); err != nil {
				return err
			}
			if ready, complete := fresh.with(floors); complete && len(held) < freshRows {
				names = slices.Compact(slices.Sorted(slices.Values(append(ready, held...))))
				names = names[:min(len(names), reportTopics)]
				return nil
			}
		}
		return c.query(ctx, bind(s.db.sql.topics, reportTopics)+commit, readAll(&names, text))
	})
	return names, floors, err
}

func (s *Store) reportTopicsOf(ctx context.Context, names []string, floors *horizon.Floors, fresh *freshTopics, r *counts) error {
	var statements []string
	var readers []func(row) error
	for _, name := range names {
		topic, floor, ready := bytesValue(name), aboveFloor(floors, name), min(fresh.atMost(floors, name), reportRows)
		statements = append(statements, bind(s.db.sql.reportTopic, topic, floor, ready, topic, floor, min(ready, 1), topic, reportRows))
		readers = append(readers,
			func(v row) error { r.pending(name, integer(v[0]), v[1]); return nil },
			func(v row) error {
				r.pending(name, integer(v[0]), v[1])
				if integer(v[0]) > 0 {
					r.topics.Of(name).HeldEvents = integer(v[0])
				}
				r.BlockedKeys += integer(v[2])
				return nil
			})
	}
	return s.db.run(ctx, report, strings.Join(statements, ";"), readers...)
}

// counts collects what is counted, by topic.
type counts struct {
	driver.Report
	topics storeapi.Topics
}

// count notes a count that was cut.
func (r *counts) count(n int64) int64 {
	r.Estimated = r.Estimated || n >= reportRows
	return n
}

// pending adds due events, of which the oldest has been due for age microseconds.
func (r *counts) pending(topic string, n int64, age any) {
	if n == 0 {
		return
	}
	t := r.topics.Of(topic)
	t.PendingEvents += r.count(n)
	t.OldestPendingSeconds = max(t.OldestPendingSeconds, float64(integer(age))/1e6)
}

var _ storeapi.Sizer = (*Store)(nil)

// DiskBytes implements storeapi.Sizer, by InnoDB's statistics, which the server renews when
// a tenth of a table has changed.
func (s *Store) DiskBytes(ctx context.Context) (n int64, err error) {
	if s.db.opened.Load() == nil {
		return 0, errNotOpen
	}
	names := s.db.cfg.Names
	query := bind(queryDiskBytes, textValue(names.Schema), textValue(names.Table), textValue(names.Prefix+"_delivered"), textValue(names.Prefix+"_dead"))
	if err := s.db.run(ctx, report, query, readOne(&n, integer)); err != nil {
		return 0, wrap("size of the tables", err)
	}
	return n, nil
}
