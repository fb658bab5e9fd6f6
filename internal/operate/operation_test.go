package operate_test

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted"
	"github.com/postrider/postrider/store/mysql"
)

// later waits until the database's clock has moved on, and returns it. SQLite's counts
// milliseconds, and what ended in the millisecond of a plan counts as beside it.
func (w *world) later() time.Time {
	for first := ok(w.Now(w.t.Context()))(w); ; <-time.After(time.Millisecond) {
		if now := ok(w.Now(w.t.Context()))(w); now.Sub(first) >= 2*time.Millisecond {
			return now
		}
	}
}

func (w *world) outcomes(id int64) (all []string) {
	for _, it := range ok(w.Items(w.t.Context(), ok(w.Operation(w.t.Context(), id))(w), 0, 100))(w) {
		all = append(all, it.Outcome)
	}
	return all
}

func TestReplay_AbortedLeavesAnExactAccountAndGoesOnFromThere(t *testing.T) {
	on(t, allTables, func(w *world) {
		w.write("orders", "a1 a2 a3 a4 a5 a6")
		if rows := w.fetch(); w.mapping != nil { // an adopted table keeps its own order
			w.settle(storeapi.Settlement{Delivered: []storeapi.Ref{rows[5].Ref}})
		}
		w.deliver()
		id := w.start(operate.Replay, all)
		w.write("orders", "a7") // not of the frozen set
		w.deliver()

		op := ok(w.Run(w.t.Context(), id, ann, operate.Pace{Rate: 20, Progress: func(operate.Operation) { ok(w.Abort(w.t.Context(), id, bob))(w) }}))(w)
		w.equal("aborted by another", []any{op.Stage, op.Account()}, "[aborted total=6 done=2 missed=0 left=4]")
		w.equal("sent", payloads(w.deliver()), "[a1 a2]")
		w.equal("rate", op.RateOr(1000), "20")

		ok(w.Continue(w.t.Context(), id, ann))(w)
		ctx, interrupt := context.WithCancel(w.t.Context())
		defer interrupt()
		ok(w.Run(ctx, id, ann, operate.Pace{Rate: 1, Progress: func(operate.Operation) { interrupt() }}))(w)
		w.equal("interrupted", w.outcomes(id), "[done done done left left left]")

		w.do(operate.Prune, operate.Filter{Type: "t5", Until: w.later()}, 1)
		ok(w.Continue(w.t.Context(), id, ann))(w)
		w.run(id)
		w.equal("finished", w.outcomes(id), "[done done done done missed done]")
		w.equal("sent", payloads(w.deliver()), "[a3 a4 a6]")
		audit := w.audit()
		w.equal("audit", audit[1], "bob replay aborted: all; total=6 done=2 missed=0 left=4")
		w.equal("audit", audit[len(audit)-1], "ann replay finished: all; total=6 done=5 missed=1 left=0")
		if _, err := w.Continue(w.t.Context(), id, ann); err == nil {
			w.t.Error("a finished operation goes on")
		}
	})
}

func TestRun_GivesWayToWhoeverContinues(t *testing.T) {
	on(t, backends, func(w *world) {
		w.write("orders", "a1 a2 a3 a4")
		w.deliver()
		id := w.start(operate.Replay, all)
		var next operate.Operation
		first := operate.Pace{Rate: 19, Turn: 1, Progress: func(operate.Operation) {
			ok(w.Abort(w.t.Context(), id, bob))(w)
			next = ok(w.Continue(w.t.Context(), id, bob))(w)
		}}
		for range 2 { // also if it begins only after the next turn has
			_, err := w.Run(w.t.Context(), id, ann, first)
			w.equal("the first has given way", errors.Is(err, operate.ErrTakenOver), "true")
		}

		ctx, shutDown := context.WithCancelCause(w.t.Context())
		defer shutDown(nil)
		ok(w.Run(ctx, id, bob, operate.Pace{Rate: 19, Turn: next.Turn, Progress: func(operate.Operation) { shutDown(operate.ErrShutdown) }}))(w)
		audit := w.audit()
		w.equal("audit", audit[len(audit)-1], "shutdown replay aborted: all; total=4 done=2 missed=0 left=2")
		w.equal("sent", payloads(w.deliver()), "[a1 a2]")
	})
}

func TestRun_AbortsNoLaterTurnWhenItIsStopped(t *testing.T) {
	on(t, backends, func(w *world) {
		w.write("orders", "a1 a2")
		w.deliver()
		id := w.start(operate.Replay, all)
		ctx, shutDown := context.WithCancelCause(w.t.Context())
		defer shutDown(nil)
		_, err := w.Run(ctx, id, ann, operate.Pace{Rate: 19, Turn: 1, Progress: func(operate.Operation) {
			ok(w.Continue(w.t.Context(), id, bob))(w)
			shutDown(operate.ErrShutdown)
		}})
		w.equal("stage", ok(w.Operation(w.t.Context(), id))(w).Stage, "running")
		w.equal("the first has given way", errors.Is(err, operate.ErrTakenOver), "true")
	})
}

func TestJournal_ListsOperationsAndDropsTheirSets(t *testing.T) {
	on(t, backends, func(w *world) {
		ctx, journal, began := w.t.Context(), w.Backend.Journal(), w.later()
		ids := func(ops []operate.Operation, err error) (ids []int64) {
			for _, op := range ok(ops, err)(w) {
				ids = append(ids, op.ID)
			}
			return ids
		}
		w.insert(outbox.Event{Topic: "orders", Key: "a", AvailableAt: began.Add(time.Hour)})
		w.do(operate.Cancel, all, 1)
		w.do(operate.RetryDead, all, 1)
		w.equal("still scheduled", w.list(operate.Scheduled, all), "[a]")
		w.start(operate.Cancel, all)
		w.equal("pages", [][]int64{ids(w.Operations(ctx, 0, 2)), ids(w.Operations(ctx, 2, 2))}, "[[3 2] [1]]")
		w.equal("stalled", [][]int64{ids(journal.Stalled(ctx, began, 9)), ids(journal.Stalled(ctx, w.later(), 9))}, "[[] [3]]")
		w.check(w.Backend.Writer().DropItems(ctx, 1, 0, 1))
		w.equal("expired", [][]int64{ids(journal.Expired(ctx, began, 9)), ids(journal.Expired(ctx, w.later(), 9))}, "[[] [2]]")
		_, err := w.Operation(ctx, 4)
		w.equal("unknown", err, "there is no operation 4")
	})
}

// The second operator finds in the history what the first has just replayed.
func TestReplay_DoesNotTakeWhatAnotherHasJustSent(t *testing.T) {
	on(t, allTables, func(w *world) {
		w.write("orders", "a1 a2 b1")
		w.deliver()
		overlaps := func(p *operate.Plan) {
			if _, err := w.Start(w.t.Context(), p, bob); !errors.Is(err, operate.ErrOverlap) || errclass.HintOf(err) == "" {
				w.t.Fatalf("second replay: %v", err)
			}
		}
		keyA := operate.Filter{Key: "a"}
		var second *operate.Plan
		var first storeapi.Row
		ok(w.Run(w.t.Context(), w.start(operate.Replay, keyA), ann, operate.Pace{Rate: 19, Progress: func(op operate.Operation) {
			if op.Done == 1 {
				first = w.deliver()[0]
				second = ok(w.Plan(w.t.Context(), operate.Replay, keyA))(w)
				overlaps(second)
				w.do(operate.Replay, operate.Filter{Key: "b"}, 1)
			}
		}}))(w)
		overlaps(second)
		w.equal("sent", len(w.deliver()), "2")

		w.later()
		w.do(operate.Replay, keyA, 2) // afterwards it is meant
		if again := w.fetch()[0]; first.Generation == 0 || again.Generation <= first.Generation || again.EventID != first.EventID {
			w.t.Errorf("%+v after %+v: a broker would drop it", again.Ref, first.Ref)
		}
	})
}

// dying is a backend whose process dies between changing the events and counting them.
type (
	dying       struct{ operate.Backend }
	dyingWriter struct{ operate.Writer }
	dyingTx     struct{ operate.Tx }
)

func (d dying) Writer() operate.Writer { return dyingWriter{d.Backend.Writer()} }

func (d dyingWriter) Transact(ctx context.Context, f func(context.Context, operate.Tx) error) error {
	return d.Writer.Transact(ctx, func(ctx context.Context, tx operate.Tx) error { return f(ctx, dyingTx{tx}) })
}

func (d dyingTx) Apply(ctx context.Context, op operate.Operation, refs []operate.Ref) ([]operate.Ref, error) {
	_, err := d.Tx.Apply(ctx, op, refs)
	return nil, errclass.Hint(errors.Join(err, errors.New("killed")), "none")
}

func TestS16_S17_WhatIsInFlightIsLeftAloneAndLateSettlesMiss(t *testing.T) {
	on(t, allTables, func(w *world) {
		w.write("orders", "a1 b1 c1")
		rows := w.fetch()
		for _, a := range []operate.Action{operate.Replay, operate.Retry, operate.Skip, operate.RetryDead, operate.Discard} {
			w.equal(string(a)+" of what is in flight", ok(w.Plan(w.t.Context(), a, operate.Filter{Rows: []int64{w.row(1), w.row(2), w.row(3)}}))(w).Total, "0")
		}
		w.settle(storeapi.Settlement{Marks: []storeapi.Mark{{Ref: rows[1].Ref, Held: storeapi.HeldRetry, Attempts: 1}}})
		skip := w.start(operate.Skip, operate.Filter{Key: "b"})
		w.settle(storeapi.Settlement{Delivered: []storeapi.Ref{rows[0].Ref, rows[1].Ref, rows[2].Ref}})
		w.equal("skip of what got through meanwhile", w.run(skip), "total=1 done=0 missed=1 left=0")

		id := w.start(operate.Replay, all)
		killed := operate.New(dying{w.Backend}, false)
		if _, err := killed.Run(w.t.Context(), id, ann, operate.Pace{}); err == nil {
			w.t.Fatal("it did not die")
		}
		w.equal("after a death within a batch", []any{w.outcomes(id), w.fetch()}, "[[left left left] []]")
		w.run(id)

		late := w.settle(storeapi.Settlement{
			Delivered: []storeapi.Ref{rows[0].Ref},
			Marks:     []storeapi.Mark{{Ref: rows[1].Ref, Held: storeapi.HeldBlocked}},
			Dead:      []storeapi.Death{{Ref: rows[2].Ref, Class: "permanent"}},
		})
		w.equal("late settles that missed", late.Missed, "3")
		w.equal("pending", payloads(w.fetch()), "[a1 b1 c1]")
	})
}

func TestS17_RetryLeavesTheClaimsOfSQLiteAlone(t *testing.T) {
	on(t, "sqlite", func(w *world) {
		w.Outbox = operate.New(w.Backend, true)
		w.write("orders", "a1")
		claimed := ok(w.open().(storeapi.Claimer).Compete(w.t.Context(), storeapi.ClaimQuery{Rows: 1}, func(context.Context, []storeapi.Row) storeapi.Settlement {
			w.equal("claimed", w.list(operate.Held, all), "[a1]")
			w.equal("to retry", ok(w.Plan(w.t.Context(), operate.Retry, all))(w).Total, "0")
			return storeapi.Settlement{}
		}))(w)
		w.equal("claimed", claimed.Rows, "1")
	})
}

func TestS19_AnEventComesBackAsItWasWritten(t *testing.T) {
	on(t, backends+" mysql", func(w *world) {
		w.insert(
			outbox.Event{
				Topic: "orders", Key: "ä'🎉 ", Type: "placed", Payload: []byte{0, 0xff, '\\'}, ContentType: "application/avro",
				Headers: map[string]string{"tenant": `"ü"`}, SchemaVersion: 2, SubjectVersion: 7,
			},
			outbox.Event{Topic: "orders", Key: "long", Payload: bytes.Repeat([]byte{0xff, 0}, 1000)},
			outbox.Event{Topic: "orders", Key: "empty", Payload: []byte{}, Headers: map[string]string{"long": strings.Repeat("🎉", 300)}},
			outbox.Event{Topic: "orders", Key: "tombstone"})
		written := w.bury()
		same := func(rows []storeapi.Row, generation int) {
			w.equal("events", len(rows), "4")
			for i, want := range written {
				want.ID, want.Queued, want.Generation = rows[i].ID, rows[i].Queued, generation
				if !reflect.DeepEqual(rows[i], want) || rows[i].ID.Int() <= written[3].ID.Int() {
					w.t.Errorf("got  %+v\nwant %+v", rows[i], want)
				}
			}
		}
		for _, want := range written {
			e := ok(w.Plan(w.t.Context(), operate.Discard, operate.Filter{Key: want.Key.Key}))(w).Sample[0]
			if c := ok(w.Content(w.t.Context(), e))(w); !reflect.DeepEqual(c.Payload, want.Payload) {
				w.t.Errorf("payload %#v, want %#v", c.Payload, want.Payload)
			}
		}
		w.do(operate.RetryDead, all, 4)
		w.equal("dead", w.list(operate.Dead, all), "[]")
		same(w.deliver(), 1)
		w.do(operate.Replay, all, 4)
		w.equal("delivered", w.list(operate.Delivered, all), "[]")
		rows := w.fetch()
		same(rows, 2)
		for _, r := range rows {
			w.settle(storeapi.Settlement{Marks: []storeapi.Mark{{Ref: r.Ref, Held: storeapi.HeldBlocked}}})
			w.do(operate.Skip, operate.Filter{Key: r.Key.Key}, 1)
		}
		w.later()
		w.do(operate.RetryDead, all, 4)
		same(w.fetch(), 3)
	})
}

func TestErase_AnEventWithoutItsPayloadIsNeverSentAsATombstone(t *testing.T) {
	on(t, backends+" mysql", func(w *world) {
		w.write("orders", "a1 a2")
		named := operate.Filter{EventIDs: []outbox.ID{w.deliver()[0].EventID}}
		w.write("orders", "b1")
		named.EventIDs = append(named.EventIDs, w.fetch()[0].EventID)
		if _, err := w.Plan(w.t.Context(), operate.Erase, named); errclass.HintOf(err) == "" {
			w.t.Errorf("erasure of a pending event: %v", err)
		}
		w.bury()
		replay := w.start(operate.Replay, all)
		w.do(operate.Erase, named, 2)
		var left int
		switch {
		case w.memory != nil:
			for _, r := range []storeapi.Row{w.memory.Delivered()[0].Row, w.memory.Delivered()[1].Row, w.memory.Dead()[0].Row} {
				left += min(len(r.Payload), 1)
			}
		case w.mongo != nil:
			for _, name := range []string{"outbox_delivered", "outbox_dead"} {
				left += int(ok(w.mongo.Collection(name).CountDocuments(w.t.Context(), bson.M{"payload": bson.M{"$ne": nil}}))(w))
			}
		default:
			w.check(w.owner.QueryRowContext(w.t.Context(), "SELECT (SELECT count(payload) FROM outbox_delivered) + (SELECT count(payload) FROM outbox_dead)").Scan(&left))
		}
		w.equal("payloads", left, "1")
		w.equal("a replay that was frozen before", w.run(replay), "total=2 done=1 missed=1 left=0")
		w.refuses(operate.RetryDead, all, "payload")
		if w.memory != nil { // it always keeps payloads
			return
		}
		w.history, w.store = "head", nil
		w.equal("sent", payloads(w.deliver()), "[a2]")
		w.refuses(operate.Replay, all, "none of the 2 events")
	})
}

func TestReplay_KeepsItsRateAndItsOrderOverManyBatchesAndOldSetsGo(t *testing.T) {
	on(t, ownTables, func(w *world) {
		var names []string
		for i := range 510 {
			names = append(names, fmt.Sprint("a", i))
		}
		w.write("orders", strings.Join(names, " "))
		w.deliver()
		id := w.start(operate.Replay, all)
		w.runAtHighRate(id)
		w.equal("sent", payloads(w.deliver()), fmt.Sprint(names))

		w.exec("UPDATE outbox_operation SET updated_at = " + w.spell("'2001-01-01'", "'2001-01-01'", "0"))
		prune, began := w.start(operate.Prune, operate.Filter{Until: w.later()}), time.Now()
		w.equal("pruned", ok(w.Run(w.t.Context(), prune, ann, operate.Pace{Rate: 1250}))(w).Done, "510")
		if took := time.Since(began); took < 400*time.Millisecond {
			w.t.Errorf("510 events at 1250 a second in %s", took)
		}
		if _, err := w.Items(w.t.Context(), ok(w.Operation(w.t.Context(), id))(w), 0, 1); errclass.HintOf(err) == "" {
			w.t.Errorf("an old set: %v", err)
		}
	})
}

func TestS17_SkipLeavesAClaimedEventThatNeverFailedAlone(t *testing.T) {
	on(t, "sqlite sqlite-adopted", func(w *world) {
		w.Outbox = operate.New(w.Backend, true)
		w.write("orders", "a1")
		keyA := operate.Filter{Key: "a"}
		ok(w.open().(storeapi.Claimer).Compete(w.t.Context(), storeapi.ClaimQuery{Rows: 1}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
			w.equal("to skip", ok(w.Plan(w.t.Context(), operate.Skip, keyA))(w).Total, "0")
			return storeapi.Settlement{Marks: []storeapi.Mark{{Ref: rows[0].Ref, Held: storeapi.HeldRetry, Error: "no answer"}}}
		}))(w)
		w.do(operate.Skip, keyA, 1)
	})
}

// probed is a table that lets a test look into the transaction of each batch.
type probed struct {
	sqlops.Table
	look func(*sql.Tx)
}

func (w *world) probed(look func(*sql.Tx)) operate.Backend {
	return sqlops.Backend{Database: w.Database, Table: probed{w.Own(), look}}
}

func (p probed) Apply(ctx context.Context, tx *sql.Tx, op operate.Operation, refs []operate.Ref) ([]operate.Ref, error) {
	p.look(tx)
	return p.Table.Apply(ctx, tx, op, refs)
}

func TestRun_TheServerIsToldToEndASilentOperatorsTransaction(t *testing.T) {
	on(t, "postgres mariadb", func(w *world) {
		w.write("orders", "a1")
		w.deliver()
		w.DB.SetMaxOpenConns(1)
		limit := w.spell("SHOW idle_in_transaction_session_timeout", "SELECT @@wait_timeout", "")
		var before, within, after string
		w.check(w.DB.QueryRowContext(w.t.Context(), limit).Scan(&before))
		w.Outbox = operate.New(w.probed(func(tx *sql.Tx) { w.check(tx.QueryRowContext(w.t.Context(), limit).Scan(&within)) }), false)
		w.do(operate.Replay, all, 1)
		w.check(w.DB.QueryRowContext(w.t.Context(), limit).Scan(&after))
		w.equal("within a batch", within, w.spell("2min", "120", ""))
		w.equal("afterwards", after, before)
	})
}

func TestRun_ASilentRelayLosesTheLocksOfAnOperation(t *testing.T) {
	on(t, "postgres mariadb mysql", func(w *world) {
		w.write("orders", "a1")
		w.deliver()
		id := w.start(operate.Replay, all)
		frozen := operate.New(w.probed(func(*sql.Tx) {
			ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute) // less than a command may be silent
			defer cancel()
			ok(w.owner.ExecContext(ctx, "UPDATE outbox_operation SET state = state"))(w) // waits for the batch's lock
		}).WithLease(2*time.Second), false)
		if _, err := frozen.Run(w.t.Context(), id, ann, operate.Pace{}); err == nil {
			w.t.Fatal("the silent transaction was committed")
		}
		w.equal("the successor's run", w.run(id), "total=1 done=1 missed=0 left=0")
	})
}

// A trigger stops the operation in the middle of its INSERT, while a writer inserts.
func TestRequeue_BlocksNoWriter(t *testing.T) {
	on(t, "mariadb", func(w *world) {
		ctx := w.t.Context()
		w.write("orders", "a1 a2")
		w.deliver()
		w.write("orders", "b1 b2")
		w.bury()
		w.exec(`CREATE TRIGGER gate AFTER INSERT ON outbox FOR EACH ROW
			SET @gate = IF(NEW.generation > 0, GET_LOCK(DATABASE(), 600) + RELEASE_LOCK(DATABASE()), 0)`)
		writer := ok(w.owner.Conn(ctx))(w)
		defer writer.Close()
		for _, action := range []operate.Action{operate.Replay, operate.RetryDead} {
			ok(writer.ExecContext(ctx, "SET innodb_lock_wait_timeout = 1; DO GET_LOCK(DATABASE(), 0)"))(w)
			id, done := w.start(action, all), make(chan error, 1)
			go func() { _, err := w.Run(ctx, id, ann, operate.Pace{}); done <- err }()
			w.await("1", func() any {
				var waiting int
				w.check(writer.QueryRowContext(ctx, "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE DB = DATABASE() AND STATE = 'User lock'").Scan(&waiting))
				return waiting
			})
			if _, err := writer.ExecContext(ctx, "INSERT INTO outbox (topic, payload) VALUES ('orders', 'new')"); err != nil {
				w.t.Errorf("a writer during %s: %v", action, err)
			}
			ok(writer.ExecContext(ctx, "DO RELEASE_LOCK(DATABASE())"))(w)
			w.check(<-done)
		}
		w.equal("pending", payloads(w.fetch()), "[a1 a2 new b1 b2 new]")
	})
}

func TestRequeue_FitsIntoALoweredPacket(t *testing.T) {
	on(t, "mariadb mysql", func(w *world) {
		cfg := ok(mysql.ParseURL(w.url))(w)
		cfg.MaxAllowedPacket = 1 << 20 // the driver then refuses what such a server would
		db := ok(sql.Open("mysql", cfg.FormatDSN()))(w)
		defer db.Close()
		w.Outbox = operate.New(sqlops.New(db, w.Dialect, w.Names), false)
		events := make([]outbox.Event, 500)
		for i := range events {
			events[i] = outbox.Event{Topic: "orders", Key: "a", Payload: fmt.Appendf(nil, "%1000d", i)}
		}
		w.insert(events...)
		written := payloads(w.bury())
		for _, action := range []operate.Action{operate.RetryDead, operate.Replay} {
			w.do(action, all, len(events))
			if !slices.Equal(payloads(w.deliver()), written) {
				w.t.Errorf("%s has changed the events or their order", action)
			}
		}
	})
}

func TestRun_WaitsForNoOpenWriter(t *testing.T) {
	on(t, "mariadb mysql mariadb-adopted mysql-adopted", func(w *world) {
		w.write("orders", "a1 a2 a3 a4 a5 a6 a7 a8 a9 b1 b2 b3 b4 b5 b6 b7 b8 b9")
		w.bury()
		table := "outbox"
		if w.mapping != nil {
			table = "theirs"
		}
		writer := ok(w.owner.BeginTx(w.t.Context(), nil))(w)
		defer writer.Rollback()
		ok(writer.ExecContext(w.t.Context(), "INSERT INTO "+table+" (topic) VALUES ('orders')"))(w)
		w.DB.SetMaxOpenConns(1)
		ok(w.DB.ExecContext(w.t.Context(), "SET SESSION innodb_lock_wait_timeout = 1"))(w)
		w.do(operate.RetryDead, all, 18)
		w.do(operate.Cancel, all, 18)
		w.do(operate.RetryDead, all, 18)
		var failed storeapi.Settlement
		var named operate.Filter
		for _, r := range w.fetch() {
			failed.Marks = append(failed.Marks, storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldBlocked, Attempts: 1})
			named.Rows = append(named.Rows, r.ID.Int())
		}
		w.settle(failed)
		w.do(operate.Retry, all, 18)
		w.do(operate.Skip, named, 18)
		w.do(operate.RetryDead, all, 18)
		w.deliver()
		w.do(operate.Replay, all, 18)
		w.deliver()
		w.do(operate.Prune, operate.Filter{Until: w.later()}, 18)
	})
}

func TestReplay_ContinuedPassesOverWhatAnotherHasSentMeanwhile(t *testing.T) {
	on(t, backends, func(w *world) {
		story := func() {
			w.write("orders", "a1 b1 c1")
			w.deliver()
			w.later()
			id := w.start(operate.Replay, all)
			ok(w.Abort(w.t.Context(), id, ann))(w)
			urgent := w.start(operate.Replay, operate.Filter{Key: "b"})
			if _, err := w.Continue(w.t.Context(), id, ann); !errors.Is(err, operate.ErrOverlap) {
				w.t.Fatalf("beside one that runs: %v", err)
			}
			w.run(urgent)
			w.deliver()
			ok(w.Continue(w.t.Context(), id, ann))(w)
			w.equal("account", []any{w.run(id), w.outcomes(id)}, "[total=3 done=2 missed=1 left=0 [done missed done]]")
			w.equal("sent", payloads(w.deliver()), "[a1 c1]")
		}
		story()
		if w.DB == nil { // only SQL tables are adopted
			return
		}
		// A row with a flag looks the same after each delivery.
		w.adopt(w.serial()+", sent boolean", "", adopted.Mapping{Sent: adopted.Sent{Column: "sent", As: adopted.SentFlag}})
		story()
	})
}
