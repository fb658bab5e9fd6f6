package consumer_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/memory"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/receive/inboxdb"
	"github.com/postrider/postrider/internal/receive/sourcelog"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// memoryLog is a client and its log. The message at offset n has the id n and the key n % 3.
type memoryLog struct {
	mu                    sync.Mutex
	first, delivered, end int64
	acked                 map[int64]bool
	read                  int // messages that were read from the log
	unreadable, unlisted  error
}

type (
	logReader  struct{ *memoryLog }
	logReceipt struct {
		*memoryLog
		offset int64
	}
)

func (l *memoryLog) locked(do func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	do()
}

func (l *memoryLog) Log() sourcelog.Log        { return logReader{l} }
func (*memoryLog) Close(context.Context) error { return nil }

func (l *memoryLog) Receive(ctx context.Context, limit int) (all []consumer.Delivery, _ error) {
	for len(all) == 0 && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
		l.locked(func() {
			for l.delivered = max(l.delivered, l.first); l.delivered < l.end && len(all) < limit; l.delivered++ {
				if !l.acked[l.delivered] {
					all = append(all, numbered(l.delivered, logReceipt{l, l.delivered}))
				}
			}
		})
	}
	return all, ctx.Err()
}

func numbered(n int64, r consumer.Receipt) consumer.Delivery {
	d := consumer.Delivery{Receipt: r}
	d.Headers = map[string]string{"ce-specversion": "1.0", "ce-id": strconv.FormatInt(n, 10), "ce-subject": strconv.FormatInt(n%3, 10)}
	return d
}

func (r logReceipt) Place() sourcelog.Place {
	return sourcelog.Place{Partition: "p", From: r.offset, Offset: r.offset}
}

func (logReceipt) Return(context.Context) error { return nil }

func (r logReceipt) Ack(context.Context) error {
	r.locked(func() { r.acked[r.offset] = true })
	return nil
}

func (logReader) Close()        {}
func (l logReader) Client() any { return l.memoryLog }

func (logReader) Locate(context.Context, sourcelog.Partition, time.Time) (int64, error) {
	return 0, errors.ErrUnsupported
}

func (l logReader) Partitions(context.Context) ([]sourcelog.Partition, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unlisted != nil {
		return nil, l.unlisted
	}
	p := sourcelog.Partition{Name: "p", First: l.first, Acked: l.first, End: l.end, Counted: true}
	for l.acked[p.Acked] {
		p.Acked++
	}
	return []sourcelog.Partition{p}, nil
}

func (l logReader) Read(_ context.Context, _ sourcelog.Partition, from, to int64, limit int) (all []sourcelog.Record, next int64, err error) {
	if l.locked(func() { err = l.unreadable }); err != nil {
		return nil, 0, err
	}
	for next = from; next < to && len(all) < limit; next++ {
		all = append(all, sourcelog.Record{Delivery: numbered(next, nil), Offset: next})
	}
	l.locked(func() { l.read += len(all) })
	return all, next, nil
}

// logWorld is a log and a database in simulated time.
type logWorld struct {
	*testing.T
	world   *world
	log     *memoryLog
	db      *memoryDB
	running *consumer.Consumer
	failing string // the id of an event that must wait, under db.mu
}

func inLogWorld(t *testing.T, test func(w *logWorld)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &logWorld{T: t, world: &world{queue: memory.New(0)}, log: &memoryLog{acked: map[int64]bool{}}}
		w.db = &memoryDB{
			records: records{inbox: map[string]bool{}, dead: map[string]inboxdb.DeadLetter{}, positions: sourcelog.Positions{}},
			apply: func(tx *memoryTx, e consumer.Event) error {
				if e.ID == w.failing {
					return errclass.Unavailable(errors.New("not now"))
				}
				tx.applied = append(tx.applied, e.ID)
				return nil
			},
		}
		test(w)
	})
}

func (w *logWorld) start(options ...func(*consumer.Config)) (stop func()) {
	w.running, stop = w.world.start(w.T, nil, func(cfg *consumer.Config) {
		cfg.Client, cfg.Handler, cfg.Messages = w.log, consumer.Handler(inboxdb.NewHandler(w.db.open)), 20
		for _, option := range options {
			option(cfg)
		}
	})
	return stop
}

// fill extends the log, and lets time pass.
func (w *logWorld) fill(end int64, d time.Duration) {
	w.log.locked(func() { w.log.end = end })
	time.Sleep(d)
}

func (w *logWorld) backUp() records {
	w.db.mu.Lock()
	defer w.db.mu.Unlock()
	return w.db.clone()
}

func (w *logWorld) restore(backup records, failing string) {
	w.db.mu.Lock()
	defer w.db.mu.Unlock()
	w.db.records, w.failing = backup.clone(), failing
}

// expect checks how many different events were applied, each once, and the position.
func (w *logWorld) expect(events int, position int64) {
	w.Helper()
	r := w.backUp()
	if slices.Sort(r.applied); len(r.applied) != events || len(slices.Compact(r.applied)) != events || r.positions["p"] != position {
		w.Fatalf("applied %v up to %v, want %d events up to %d\n%s", r.applied, r.positions, events, position, &w.world.log)
	}
}

func (w *logWorld) expectOrder() {
	w.Helper()
	var seen [3]int
	for _, id := range w.backUp().applied {
		n, err := strconv.Atoi(id)
		if err != nil || n/3 != seen[n%3] {
			w.Fatalf("event %s was applied after %d others of its key", id, seen[n%3])
		}
		seen[n%3]++
	}
}

func TestCheckpoint_ARestoreLosesNeitherEventsNorOrder(t *testing.T) {
	inLogWorld(t, func(w *logWorld) {
		stop := w.start()
		w.fill(5, time.Second)
		backup := w.backUp()
		w.fill(200, 11*time.Second)
		w.fill(210, time.Second)
		stop()
		if w.expect(210, 210); w.log.read != 0 {
			w.Errorf("%d messages were read twice without a restore", w.log.read)
		}
		w.restore(backup, "")
		w.start()
		w.fill(220, time.Minute)
		w.expect(220, 220)
		w.expectOrder()
	})
}

func TestCheckpoint_NoticesCommitsThatWereLostBehindAnIntactPosition(t *testing.T) {
	inLogWorld(t, func(w *logWorld) {
		w.start()
		w.fill(5, 6*time.Second)
		backup := w.backUp()
		w.fill(10, time.Second)
		w.expect(10, 5)
		w.restore(backup, "")
		w.fill(15, time.Minute)
		w.expect(15, 15)
	})
}

func TestCheckpoint_AnIdleConsumerRecoversFromAnEmptyDatabase(t *testing.T) {
	inLogWorld(t, func(w *logWorld) {
		empty := w.backUp()
		w.start()
		w.fill(12, time.Minute+time.Second)
		w.restore(empty, "4")
		time.Sleep(time.Minute)
		if w.expect(9, 4); strings.Count(w.world.log.String(), "read again") != 1 {
			w.Errorf("the log should be read once while an event waits:\n%s", &w.world.log)
		}
		w.restore(w.backUp(), "")
		w.fill(20, time.Minute)
		w.expect(20, 20)
		w.expectOrder()
	})
}

func TestCheckpoint_ReportsMessagesThatWereRemovedUnread(t *testing.T) {
	inLogWorld(t, func(w *logWorld) {
		w.start()
		w.fill(5, time.Minute)
		w.log.locked(func() { w.log.first, w.log.end = 12, 15 })
		time.Sleep(time.Minute)
		if w.expect(8, 15); !strings.Contains(w.world.log.String(), "first=5 last=11") {
			w.Errorf("log:\n%s", &w.world.log)
		}
	})
}

// renamingClient inherits the method Log, whose messages have the old ids.
type renamingClient struct{ *memoryLog }

func (c renamingClient) Receive(ctx context.Context, limit int) ([]consumer.Delivery, error) {
	all, err := c.memoryLog.Receive(ctx, limit)
	for i := range all {
		all[i].Headers["ce-id"] += " renamed"
		all[i].Receipt = struct{ consumer.Receipt }{all[i].Receipt}
	}
	return all, err
}

func TestCheckpoint_DoesNotBypassAClientThatWrapsAnother(t *testing.T) {
	inLogWorld(t, func(w *logWorld) {
		w.start(func(cfg *consumer.Config) { cfg.Client = renamingClient{w.log} })
		w.fill(5, time.Minute)
		w.expect(5, 0)
	})
}

func TestCheckpoint_IgnorePositionsLeavesEventsToTheMemberThatAcknowledgedThem(t *testing.T) {
	inLogWorld(t, func(w *logWorld) {
		w.start(func(cfg *consumer.Config) { cfg.IgnorePositions = true })
		w.fill(5, time.Minute)
		w.log.locked(func() { w.log.acked[5], w.log.delivered = true, 6 })
		w.fill(10, time.Minute)
		w.expect(9, 0)
	})
}

func TestCheckpoint_ARoleThatMayOnlyInsertKeepsWorking(t *testing.T) {
	t.Parallel()
	role := testenv.Postgres(t).Role(t, "")
	w := newWorld(t)
	w.db.SetMaxOpenConns(1)
	w.exec(t, "GRANT INSERT ON inbox, inbox_dead, applied TO "+role+"; SET ROLE "+role)
	c, _ := w.start(t, note, func(cfg *consumer.Config) { cfg.Client = &memoryLog{end: 5, acked: map[int64]bool{}} })
	testutil.Eventually(t, "the events are applied", func() bool { return c.Status().Applied == 5 })
	if log := w.log.String(); strings.Count(log, "permission denied for table inbox_version") != 1 {
		t.Errorf("want one warning:\n%s", log)
	}
}
