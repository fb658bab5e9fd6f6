package consume

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// withdrawal chooses the waiting rows that a rewind of one partition will store again.
type withdrawal struct {
	log       sourcelog.Log
	partition sourcelog.Partition
	from, to  int64 // the offsets that will be read again
	// erased has the marks of the waiting rows whose messages will be passed over.
	erased map[string]bool

	read    map[int64]bool // the offsets that were looked up
	present map[mark]bool  // what the log has there
	lowest  int64          // no chosen row has a lower offset
	// The messages of the rows in the range, each once however many copies it has. A kept one is not in the log.
	chosen, kept map[mark]bool
}

// forget drops the result of earlier choices.
func (w *withdrawal) forget() { w.chosen, w.kept = map[mark]bool{}, map[mark]bool{} }

// choose implements [dbapi.Withdrawal.Choose].
func (w *withdrawal) choose(ctx context.Context, values []string) (chosen []int, _ error) {
	prefix, marks := markPrefix(w.partition.Name), map[int]mark{}
	var unread []int64
	for i, value := range values {
		if m, ok := parseMark(value, prefix); ok && w.from <= m.offset && m.offset < w.to && !w.erased[value] {
			if marks[i] = m; !w.read[m.offset] {
				unread = append(unread, m.offset)
			}
		}
	}
	if err := w.lookUp(ctx, unread); err != nil {
		return nil, fmt.Errorf("find the waiting events in the source: %w", err)
	}
	for i := range values {
		if m, ok := marks[i]; ok && w.present[m] {
			chosen, w.lowest, w.chosen[m] = append(chosen, i), min(w.lowest, m.offset), true
		} else if ok {
			w.kept[m] = true
		}
	}
	return chosen, nil
}

func (w *withdrawal) lookUp(ctx context.Context, offsets []int64) error {
	for slices.Sort(offsets); len(offsets) > 0; {
		reading, cancel := context.WithTimeout(ctx, attemptTimeout)
		records, next, err := w.log.Read(reading, w.partition, offsets[0], offsets[len(offsets)-1]+1, requestMessages)
		if cancel(); err != nil {
			return err
		}
		for _, r := range records {
			w.present[markAt(r.Offset, r.Delivery.Time)] = true
		}
		for ; len(offsets) > 0 && offsets[0] < next; offsets = offsets[1:] {
			w.read[offsets[0]] = true
		}
	}
	return nil
}

// copiesOf names the dead letters that a rewind may have made of the messages' earlier rows. A
// branch that takes no new events will not get the messages again, so it keeps its dead letters.
func (c *Config) copiesOf(p sourcelog.Positions, messages []*message) dbapi.Copies {
	named := dbapi.Copies{Header: headerKeyRule, Topics: []string{Topic}}
	for branch := range strings.FieldsSeq(c.Takers) {
		named.Topics = append(named.Topics, naming.CopyTopic(Topic, branch))
	}
	for _, m := range messages {
		if isRewound(p, m.place) && !m.erased && m.place.Offset >= firstAtRisk(p, m.place.Partition) {
			named.IDs, named.Values = append(named.IDs, eventID(m.event.id)), append(named.Values, markOf(m))
		}
	}
	return named
}
