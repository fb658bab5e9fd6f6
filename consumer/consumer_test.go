package consumer_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/memory"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/wire"
)

func TestNew_NamesEveryMistake(t *testing.T) {
	t.Parallel()
	_, err := consumer.New(consumer.Config{Concurrency: -1})
	for _, want := range []string{"name: empty", "client: none", "handler: none", "negative"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v has no %q", err, want)
		}
	}
	w := newSQLiteWorld(t)
	if _, err := consumer.New(w.config(note, func(c *consumer.Config) { c.Dialect = "oracle" })); err == nil {
		t.Error("an unknown dialect")
	}
}

// TestRun_UnknownTable: what retrying cannot mend ends Run, with what to do.
func TestRun_UnknownTable(t *testing.T) {
	t.Parallel()
	for name, w := range worlds(t) {
		for _, missing := range []string{"inbox_dead", "inbox"} {
			w.exec(t, "DROP TABLE "+missing)
			c, err := consumer.New(w.config(note))
			testutil.Must(t, err)
			err = c.Run(t.Context())
			if err == nil || !strings.Contains(err.Error(), missing) || !strings.Contains(err.Error(), "migrate up") {
				t.Errorf("%s without %s: %v", name, missing, err)
			}
		}
	}
}

// TestS105_CopiesAtTheSameTime: eight consumers get each event at the same moment, and
// one applies it. A copy whose winner rolled back is applied by another.
func TestS105_CopiesAtTheSameTime(t *testing.T) {
	t.Parallel()
	for name, w := range map[string]*world{"postgres": newWorld(t), "mariadb": newMariaDBWorld(t)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			copies := []*world{w}
			for range 7 {
				copies = append(copies, &world{queue: memory.New(0), db: w.db, dialect: w.dialect})
			}
			var calls atomic.Int64
			consumers := make([]*consumer.Consumer, len(copies))
			for i, one := range copies {
				for _, id := range ids("e", 40) {
					one.send("", id)
				}
				consumers[i], _ = one.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
					if err := note(ctx, tx, e); err != nil {
						return err
					}
					if calls.Add(1)%5 == 0 {
						return errclass.RetryAfter(errors.New("the winner rolls back"), time.Millisecond)
					}
					return nil
				}, func(c *consumer.Config) { c.Concurrency, c.MaxAttempts = 4, 1 })
			}
			testutil.Eventually(t, "all copies are acknowledged", func() bool {
				return !slices.ContainsFunc(copies, func(one *world) bool { return one.queue.Len() > 0 })
			})
			if got := w.text(t, `SELECT concat(count(*), ' ', count(DISTINCT id)) FROM applied`); got != "40 40" {
				t.Errorf("applied and distinct: %s", got)
			}
			for _, c := range consumers {
				if s := c.Status(); s.Dead > 0 || s.Rejected > 0 {
					t.Errorf("a copy that had to wait was counted: %+v", s)
				}
			}
		})
	}
}

// TestDatabases: on each kind an event is applied, repeated, and buried with all it has.
func TestDatabases(t *testing.T) {
	t.Parallel()
	for name, w := range worlds(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w.send("k", "1")
			w.send("k", "1")
			w.send("k", "2", func(e *wire.Event) { e.Type, e.Headers = "order.placed", map[string]string{"tenant": "ü\x00"} })
			for range 2 {
				w.queue.Send("orders", wire.Message{Payload: []byte{0, 0xff}, Headers: map[string]string{"\xff": "\xfe"}})
			}
			c, stop := w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
				if err := note(ctx, tx, e); err != nil || e.ID == "1" {
					return err
				}
				return errclass.Permanent(errors.New("no such order"))
			})
			testutil.Eventually(t, "all is acknowledged", func() bool { return w.queue.Len() == 0 })
			stop()
			if s := c.Status(); s.Applied != 1 || s.Repeated != 2 || s.Dead != 2 || s.Hindered != 0 {
				t.Errorf("%+v", s)
			}
			if got := w.text(t, `SELECT concat(identity, ' ', type, ' ', content_type, ' ', attempts, ' ', class, ' ', cause) FROM inbox_dead WHERE identity = '2'`); got != "2 order.placed text/plain 1 permanent no such order" {
				t.Errorf("dead letter %s", got)
			}
		})
	}
}

// TestS109_WhatLiesOutsideSeesOneID: a handler that called something else before it
// failed can tell it so.
func TestS109_WhatLiesOutsideSeesOneID(t *testing.T) {
	t.Parallel()
	w := newSQLiteWorld(t)
	w.send("k", "1", func(e *wire.Event) { e.Generation = 2 })
	var mu sync.Mutex
	var seen []consumer.Event
	w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		mu.Lock()
		seen = append(seen, e)
		n := len(seen)
		mu.Unlock()
		if n < 3 {
			return errors.New("after the mail")
		}
		return note(ctx, tx, e)
	})
	testutil.Eventually(t, "applied", func() bool { return w.queue.Len() == 0 })
	for i, e := range seen {
		if e.ID != "1" || e.Attempt != i+1 || e.Replay != 2 {
			t.Errorf("try %d: %+v", i+1, e)
		}
	}
}

func TestRun_WarnsOnceOfAPoolThatKeepsTooFewConnections(t *testing.T) {
	t.Parallel()
	for idle, want := range map[int]int{0: 1, 1: 0} {
		w := newSQLiteWorld(t)
		w.db.SetMaxIdleConns(idle)
		last := make(chan struct{})
		for _, id := range append(ids("e", 30), "last") {
			w.send("key", id)
		}
		_, stop := w.start(t, func(_ context.Context, _ *sql.Tx, e consumer.Event) error {
			if e.ID == "last" {
				close(last)
			}
			return nil
		}, func(c *consumer.Config) { c.Concurrency, c.Messages = 1, 1 })
		<-last
		stop()
		if got := strings.Count(w.log.String(), "SetMaxIdleConns(1)"); got != want {
			t.Errorf("%d idle connections: %d warnings, want %d", idle, got, want)
		}
	}
}

func TestRun_KeepsVersionsByTheOriginalTopic(t *testing.T) {
	t.Parallel()
	w := newSQLiteWorld(t)
	for i, topic := range []string{"orders", "orders", "customers"} {
		w.send("17", fmt.Sprint(topic, 5-i), func(e *wire.Event) {
			e.SubjectVersion, e.Headers = int64(5-i), map[string]string{"postrider-topic": topic}
		})
	}
	w.start(t, note, func(c *consumer.Config) { c.Inbox.Versions = inbox.VersionsSkipStale })
	testutil.Eventually(t, "all are acknowledged", func() bool { return w.queue.Len() == 0 })
	if got := w.text(t, "SELECT group_concat(id) FROM applied"); got != "orders5,customers3" {
		t.Errorf("applied %s", got)
	}
}

func TestRun_RespectsTheVersionsOfEventsThatNamedNoTopic(t *testing.T) {
	t.Parallel()
	for name, w := range worlds(t) {
		for _, e := range [][3]string{{"before", "5", ""}, {"named4", "4", "orders"}, {"named5", "5", "orders"}, {"named6", "6", "orders"}} {
			w.queue.Send("/hook", wire.Message{Headers: map[string]string{
				"ce-specversion": "1.0", "ce-id": e[0], "ce-subject": "17", "ce-subjectversion": e[1], "postrider-topic": e[2],
			}})
		}
		w.start(t, note, func(c *consumer.Config) { c.Inbox.Versions = inbox.VersionsSkipStale })
		testutil.Eventually(t, "all are acknowledged", func() bool { return w.queue.Len() == 0 })
		if got := w.text(t, "SELECT min(id) FROM applied WHERE id <> 'before'"); got != "named6" {
			t.Errorf("%s: applied %s after version 5", name, got)
		}
	}
}
