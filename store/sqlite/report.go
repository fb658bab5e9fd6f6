package sqlite

import (
	"context"
	"database/sql"
	"errors"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/relay/driver"
)

// reportRows bounds each count, and what all counts of ready rows read
// together: about 20 ms. Beyond it the numbers are lower bounds.
const reportRows = 100_000

// reporter counts the events of each topic by state.
type reporter struct {
	db    *client
	large *largeRows
}

// Report implements [storeapi.Reporter].
func (re *reporter) Report(ctx context.Context) (driver.Report, error) {
	var r *report
	err := re.db.read(ctx, func(tx transaction) error {
		r = &report{topics: storeapi.Topics{}}
		if err := tx.QueryRowContext(ctx, selectNow).Scan(&r.now); err != nil {
			return err
		}
		var err error
		if r.parked, err = re.large.stillParked(ctx, tx, 0); err != nil {
			return err
		}
		r.reportParked()
		for _, count := range []func(context.Context, transaction, *report) error{
			re.countReady, re.countHeld, re.countScheduled, re.countDead,
		} {
			if err := count(ctx, tx, r); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return driver.Report{}, re.db.explain("report on outbox", err)
	}
	return r.topics.AddTo(r.Report), nil
}

// report collects the counts by topic.
type report struct {
	driver.Report
	now    int64
	parked parkedRows
	topics storeapi.Topics
}

func (r *report) pending(topic string, n, since int64) {
	t := r.topics.Of(topic)
	t.PendingEvents += n
	t.OldestPendingSeconds = max(t.OldestPendingSeconds, r.age(since))
}

// age is how many seconds ago a time was.
func (r *report) age(since int64) float64 { return max(0, (float64(r.now)-float64(since))/1000) }

// countReady counts what a fetch would find. The lowest id of a topic is its
// oldest, because ids and queued_at are drawn together.
func (re *reporter) countReady(ctx context.Context, tx transaction, r *report) error {
	topics, err := readColumn[string](ctx, tx, re.db.sql(selectTopics), "", maxTopics)
	if err != nil {
		return err
	}
	r.TopicsCut = len(topics) == maxTopics
	r.Estimated = r.Estimated || r.TopicsCut
	tx, release := prepareOnce(tx)
	defer release()
	left := int64(reportRows)
	for _, topic := range topics {
		var n, since int64
		err := tx.QueryRowContext(ctx, re.large.bounded(ctx, r.parked, selectHotOldest), topic).Scan(&since)
		if errors.Is(err, sql.ErrNoRows) {
			continue // it has only parked rows
		}
		if err != nil {
			return err
		}
		if left > 0 {
			if err := tx.QueryRowContext(ctx, re.large.bounded(ctx, r.parked, selectHotCount), topic, left).Scan(&n); err != nil {
				return err
			}
		}
		if left -= n; left <= 0 {
			r.Estimated = true
		}
		r.pending(topic, max(n, 1), since)
	}
	return nil
}

func (re *reporter) countHeld(ctx context.Context, tx transaction, r *report) error {
	var k, last storeapi.Key
	var held string
	var n, since int64
	query := re.large.bounded(ctx, r.parked, selectHeldRows)
	err := sqldialect.ForEachRow(ctx, tx, query, []any{reportRows}, []any{&k.Topic, &k.Key, &held, &since}, func() {
		n++
		r.topics.Of(k.Topic).HeldEvents++
		r.pending(k.Topic, 1, since)
		// The head of a key comes first. Without a key there is nothing to block.
		if k != last && k.Key != "" && storeapi.Held(held) == storeapi.HeldBlocked {
			r.BlockedKeys++
		}
		last = k
	})
	if n == reportRows { // a later topic may have only held rows
		r.Estimated, r.TopicsCut = true, true
	}
	return err
}

func (re *reporter) countScheduled(ctx context.Context, tx transaction, r *report) error {
	var topic string
	var n, at int64
	query := re.large.bounded(ctx, r.parked, selectScheduledRows)
	err := sqldialect.ForEachRow(ctx, tx, query, []any{reportRows}, []any{&topic, &at}, func() {
		n++
		if at > r.now {
			r.topics.Of(topic).ScheduledEvents++
		} else {
			r.pending(topic, 1, at) // due, and promoted at the next poll
		}
	})
	r.Estimated = r.Estimated || n == reportRows
	return err
}

func (re *reporter) countDead(ctx context.Context, tx transaction, r *report) error {
	var topic string
	var n, cancelled, sum int64
	err := sqldialect.ForEachRow(ctx, tx, re.db.sql(selectDeadRows), []any{reportRows}, []any{&topic, &n, &cancelled}, func() {
		r.topics.Of(topic).DeadEvents += n
		r.topics.Of(topic).CancelledEvents += cancelled
		sum += n
	})
	r.Estimated = r.Estimated || sum == reportRows
	return err
}

var _ storeapi.Sizer = (*Store)(nil)

// DiskBytes implements [storeapi.Sizer], by the pages in use of the whole file, those of the
// application too: SQLite knows the size of one table only by reading all of it.
func (s *Store) DiskBytes(ctx context.Context) (n int64, err error) {
	err = s.db.read(ctx, func(tx transaction) error { return tx.QueryRowContext(ctx, selectDiskBytes).Scan(&n) })
	if err != nil {
		return 0, s.db.explain("size of the database", err)
	}
	return n, nil
}
