package consume

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/receive/inboxdb"
	"github.com/postrider/postrider/internal/receive/sourcelog"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/relay"
)

// The reader of these tests starts on a restored database, whose position is behind its group's.
// A payload begins with its message's offset.
const (
	wholeLog      = "012345"
	groupPosition = 3
	largeOffset   = 1 // needs the table's size limit
	lostOffset    = 3 // the broker takes it back
	unfitOffset   = 4 // the table rejects its key
)

func loggedAt(offset int64) consumer.Delivery {
	text := strconv.FormatInt(offset, 10)
	d := named("entity", plain(text, text))
	switch offset {
	case largeOffset:
		d.Payload = append(d.Payload, make([]byte, dbapi.SmallPayload)...)
	case unfitOffset:
		d.Key = "unfit"
	}
	return d
}

// faultyTable asks fault at each call, and again after a commit. It fails the test if a position
// or an acknowledgement passes a message that it lacks.
type faultyTable struct {
	*memoryTable
	t     *testing.T
	fault func() error

	mu        sync.Mutex
	positions sourcelog.Positions
	stored    string // the offsets of its rows
}

func (f *faultyTable) Store(ctx context.Context, b dbapi.Batch) ([]int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.fault(); err != nil || b.DryRun {
		return nil, err
	}
	if slices.ContainsFunc(b.Moves, func(m sourcelog.Move) bool { return m != f.positions.MoveTo(m.Name, m.To) }) {
		return nil, sourcelog.ErrMoved
	}
	if slices.ContainsFunc(b.Messages, func(m dbapi.Message) bool { return len(m.Rows) > 0 && m.Rows[0].Key == "unfit" }) {
		return nil, relay.Rejected(errors.New("invalid key"))
	}
	stored, err := f.memoryTable.Store(ctx, b)
	if err != nil {
		return nil, err
	}
	f.positions.Apply(b.Moves)
	for _, row := range b.Rows(stored) {
		f.stored += string(row.Payload[:1])
	}
	if at := f.positions["log"]; !strings.HasPrefix(f.stored, wholeLog[:at]) {
		f.t.Errorf("the position is %d, and the table has %q", at, f.stored)
	}
	return stored, f.fault()
}

func (f *faultyTable) Claimed(ctx context.Context, owner string, ids []string) ([]string, error) {
	if err := f.fault(); err != nil {
		return nil, err
	}
	return f.memoryTable.Claimed(ctx, owner, ids)
}

func (f *faultyTable) Positions(context.Context, string) (map[string]int64, error) {
	if err := f.fault(); err != nil {
		return nil, err
	}
	return maps.Clone(f.positions), nil
}

func (f *faultyTable) MaxPayload(context.Context) (int, error)   { return 1 << 20, f.fault() }
func (f *faultyTable) Backlog(context.Context, int) (int, error) { return 0, f.fault() }

func (*faultyTable) PruneInbox(context.Context, string, inbox.Retention) (int64, error) {
	return 0, nil
}

func (*faultyTable) Classify(err error) inboxdb.Class {
	if relay.IsUnavailable(err) {
		return inboxdb.Unavailable
	}
	return inboxdb.Refused
}

// faultyLog asks fault at each call.
type faultyLog struct {
	sourcelog.Log
	fault func() error
}

func (faultyLog) Close() {}

func (l faultyLog) Partitions(context.Context) ([]sourcelog.Partition, error) {
	if err := l.fault(); err != nil {
		return nil, err
	}
	return []sourcelog.Partition{{Name: "log", End: int64(len(wholeLog)), Acked: groupPosition, Counted: true}}, nil
}

func (l faultyLog) Read(_ context.Context, _ sourcelog.Partition, from, to int64, _ int) (records []sourcelog.Record, _ int64, _ error) {
	if err := l.fault(); err != nil {
		return nil, to, err // as Redis's log does
	}
	for offset := from; offset < to; offset++ {
		records = append(records, sourcelog.Record{Delivery: loggedAt(offset), Offset: offset})
	}
	return records, to, nil
}

// groupSource delivers the messages from the group's position on, once.
type groupSource struct {
	consumer.Client
	table     *faultyTable
	delivered bool
}

func (s *groupSource) Log() sourcelog.Log { return faultyLog{fault: s.table.fault} }

func (s *groupSource) Receive(ctx context.Context, _ int) (all []consumer.Delivery, _ error) {
	if s.delivered {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	s.delivered = true
	for offset := int64(groupPosition); offset < int64(len(wholeLog)); offset++ {
		d, lost := loggedAt(offset), make(chan struct{})
		if offset == lostOffset {
			close(lost)
		}
		d.Lost, d.Receipt = lost, checkedReceipt{s.table, offset}
		all = append(all, d)
	}
	return all, nil
}

type checkedReceipt struct {
	table  *faultyTable
	offset int64
}

func (r checkedReceipt) Place() sourcelog.Place {
	return sourcelog.Place{Partition: "log", From: r.offset, Offset: r.offset}
}

func (r checkedReceipt) Ack(context.Context) error {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	if !strings.HasPrefix(r.table.stored, wholeLog[:r.offset+1]) {
		r.table.t.Errorf("message %d is acknowledged, and the table has %q", r.offset, r.table.stored)
	}
	return nil
}

func (checkedReceipt) Return(context.Context) error { return nil }

func newFaultyReader(t *testing.T, fault func() error) (*Reader, *faultyTable) {
	table := &faultyTable{memoryTable: newChain().table, t: t, fault: fault, positions: sourcelog.Positions{"log": 0}}
	return New(Config{
		Name: "billing", Source: &groupSource{table: table}, Table: table, Logger: slog.New(slog.DiscardHandler),
		MaxBacklog: 1000, MaxPayload: 1 << 20, InboxRetention: time.Hour,
	}), table
}

// failEachCall runs a reader once for each of its calls, and fails that call. With stop, the reader
// is also stopped there. check gets the offsets that were stored.
func failEachCall(t *testing.T, stop bool, check func(stored string) bool) {
	for n, reached := 1, true; reached && !t.Failed(); n++ {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			calls := 0
			reader, table := newFaultyReader(t, func() error {
				calls++
				if calls != n {
					return nil
				}
				if stop {
					cancel()
				}
				return relay.Unavailable(errors.New("connection reset"))
			})
			if err := reader.Run(ctx); err != nil || !check(table.stored) || t.Failed() {
				t.Errorf("after call %d has failed: stored %q, %v", n, table.stored, err)
			}
			reached = calls >= n
		})
	}
}

func TestReader_StoresEachMessageOnceAndInOrderWhicheverCallFails(t *testing.T) {
	failEachCall(t, false, func(stored string) bool { return stored == wholeLog })
}

func TestReader_AcknowledgesOnlyWhatItHasStoredWhereverItIsStopped(t *testing.T) {
	failEachCall(t, true, func(stored string) bool { return strings.HasPrefix(wholeLog, stored) })
}

// Otherwise it would begin anew at the group's position.
func TestReader_ReadsAgainAfterARestoreToBeforeItsFirstPosition(t *testing.T) {
	reader, table := newFaultyReader(t, func() error { return nil })
	testutil.Must(t, reader.follower.load(t.Context()))
	clear(table.positions)
	reader.follower.follow(t.Context())
	if want := wholeLog[:groupPosition]; table.stored != want {
		t.Errorf("stored %q, want %q", table.stored, want)
	}
}

// Otherwise the broker could remove their messages without a report.
func TestMovesBack_RemembersTheEventsThatAnUnfinishedRewindHasWithdrawn(t *testing.T) {
	p := sourcelog.Positions{"log": 60, "log" + sourcelog.Rewound: 100, "log" + sourcelog.Withdrawn: 50}
	p.Apply(movesBack(p, "log", 10, 100))
	if got := firstAtRisk(p, "log"); got != 50 {
		t.Errorf("events are withdrawn from %d on, want 50", got)
	}
}
