package consume

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// When partitions are added, a key moves from one to another. A reading of old messages therefore
// merges the partitions by time. Within a partition, the offsets decide.

// span is what is left to read of a partition.
type span struct {
	partition sourcelog.Partition
	from, to  int64

	records []sourcelog.Record
	// visited is the position after the last record that was visited.
	visited int64
}

// fill reads on until the span has a record, or is at its end.
func (s *span) fill(ctx context.Context, log sourcelog.Log) (err error) {
	for len(s.records) == 0 && s.from < s.to && err == nil {
		reading, cancel := context.WithTimeout(ctx, attemptTimeout)
		s.records, s.from, err = log.Read(reading, s.partition, s.from, s.to, requestMessages)
		cancel()
	}
	return err
}

// merge visits the records of the spans, the oldest first, until visit fails.
func merge(ctx context.Context, log sourcelog.Log, spans []*span, visit func(sourcelog.Partition, sourcelog.Record, sourcelog.Place) error) error {
	for _, s := range spans {
		s.visited = s.from
	}
	for {
		var oldest *span
		for _, s := range spans {
			if err := s.fill(ctx, log); err != nil {
				return err
			}
			if len(s.records) > 0 && (oldest == nil || s.records[0].Delivery.Time.Before(oldest.records[0].Delivery.Time)) {
				oldest = s
			}
		}
		if oldest == nil {
			return nil
		}
		r := oldest.records[0]
		place := sourcelog.Place{Partition: oldest.partition.Name, From: oldest.visited, Offset: r.Offset}
		oldest.records, oldest.visited = oldest.records[1:], r.Offset+1
		if err := visit(oldest.partition, r, place); err != nil {
			return err
		}
	}
}

// errSurveyDue ends a merge whose partitions may have been trimmed meanwhile.
var errSurveyDue = errors.New("the log must be surveyed again")

// mergeRewinds stores the rewound messages, if several partitions have some.
func (f *follower) mergeRewinds(ctx context.Context) error {
	for len(f.positions.Rewinding()) > 1 {
		spans, err := f.rewoundSpans(ctx)
		if err == nil {
			err = f.storeMerged(ctx, spans)
		}
		if !errors.Is(err, errSurveyDue) {
			return err
		}
	}
	return nil
}

// rewoundSpans first passes what the broker has removed.
func (f *follower) rewoundSpans(ctx context.Context) (spans []*span, _ error) {
	all, err := f.partitions(ctx)
	if err != nil {
		return nil, err
	}
	rewinding := f.positions.Rewinding()
	for _, p := range all {
		if !slices.Contains(rewinding, p.Name) {
			continue
		}
		to := min(f.positions[p.Name+sourcelog.Rewound], p.End)
		if from := f.positions[p.Name]; from < min(p.First, to) {
			if err := f.pass(ctx, p, from, min(p.First, to)); err != nil {
				return nil, err
			}
		}
		spans = append(spans, &span{partition: p, from: f.positions[p.Name], to: to})
	}
	return spans, nil
}

func (f *follower) storeMerged(ctx context.Context, spans []*span) error {
	var messages []*message
	size, began := 0, time.Now()
	flush := func() error {
		f.backlog.credit -= len(messages)
		if !f.write(ctx, messages) {
			return sourcelog.ErrMoved
		}
		messages, size = nil, 0
		f.gaps.Succeed()
		return nil
	}
	if !f.awaitRoom(ctx) {
		return cmp.Or(ctx.Err(), errSurveyDue)
	}
	err := merge(ctx, f.log, spans, func(_ sourcelog.Partition, r sourcelog.Record, place sourcelog.Place) error {
		m, err := f.messageOf(ctx, r, place)
		if err != nil {
			return err
		}
		messages, size = append(messages, m), size+len(m.Payload)
		if len(messages) < min(f.backlog.credit, requestMessages) && size < requestBytes {
			return nil
		}
		if err := flush(); err != nil {
			return err
		}
		if !f.awaitRoom(ctx) || time.Since(began) > surveyInterval {
			return errSurveyDue
		}
		return nil
	})
	if err != nil {
		return err
	}
	return flush()
}
