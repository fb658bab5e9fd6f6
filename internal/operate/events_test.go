package operate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted"
)

func TestEvents_FiltersSelectAndPruneTakesOnlyWhatWasDelivered(t *testing.T) {
	on(t, allTables, func(w *world) {
		w.write("orders.eu", "a1 A1 a2")
		w.deliver()
		between := w.later()
		w.later()
		w.write("bills", "b1 b2")
		w.deliver()
		w.write("orders.us", "d1 d2 e1")
		w.bury()
		w.write("orders.us", "p1 p2 p3")
		for want, f := range map[string]operate.Filter{
			"[A1 a1 a2 b1 b2]": {Until: time.Date(2199, 1, 1, 0, 0, 0, 0, time.UTC)},
			"[A1 a1 a2]":       {Topic: "orders.*"},
			"[a1 a2]":          {Key: "a"},
			"[A1]":             {Topic: "*d*.eu", Key: "A"},
			"[b2]":             {Topic: "b*", Type: "t2"},
			"[b1 b2]":          {Since: between},
			"[a2]":             {Until: between, Type: "t2"},
			"[A1 a2]":          {FromRow: w.row(2), ToRow: w.row(3)},
			"[a1]":             {Rows: []int64{w.row(1), 99}},
			"[]":               {Key: `' OR ''='$1{{dead}}\`},
		} {
			w.equal(f.String(), w.list(operate.Delivered, f), want)
			w.newest(operate.Delivered, f)
		}
		w.equal("by class", w.list(operate.Dead, operate.Filter{Cause: "permanent"}), "[d1 d2 e1]")
		p := ok(w.Plan(w.t.Context(), operate.Replay, all))(w)
		w.equal("preview", p.Topics, "map[bills:2 orders.eu:3]")
		w.equal("payload", string(ok(w.Content(w.t.Context(), p.Sample[0]))(w).Payload), "a1")
		w.equal("audit of looking", w.audit(), "[]")

		w.refuses(operate.Prune, all, "--until")
		w.refuses(operate.Prune, operate.Filter{Until: between.AddDate(1, 0, 0)}, "future")
		w.refuses(operate.Prune, operate.Filter{Until: time.Unix(1<<50, 0)}, "no time")
		w.refuses(operate.Replay, operate.Filter{Since: time.Unix(0, 0)}, "no time")
		w.refuses(operate.Replay, operate.Filter{Since: between, Until: between}, "empty")
		w.refuses(operate.Skip, operate.Filter{Topic: "bills"}, "--key")
		w.do(operate.Prune, operate.Filter{Until: between}, 3)
		w.do(operate.Prune, operate.Filter{Until: w.later()}, 2)
		w.do(operate.Discard, operate.Filter{Cause: "for e"}, 1)
		w.do(operate.RetryDead, all, 2)
		w.equal("pending", w.list(operate.Pending, all), "[d1 d2 p1 p2 p3]")
	})
}

func TestParseTime_RefusesAbsurdDates(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 2, 1, 1, 0, 0, 0, time.UTC)
	for _, text := range []string{"1h", "2026-02-01", "2026-02-01T02:00:00+02:00"} {
		if got, err := operate.ParseTime(text, now); err != nil || now.Sub(got) != time.Hour {
			t.Errorf("%s: %s, %v", text, got, err)
		}
	}
	if got, err := operate.ParseTime("30d", now); err != nil || now.Sub(got) != 720*time.Hour {
		t.Errorf("30d: %s, %v", got, err)
	}
	for _, text := range []string{"", "d", "-1d", "60000d", "213504d", "-1h", "2000000h", "9999999999h", "0001-01-01", "1970-01-01", "9999-12-31", "2026-02-30", "yesterday"} {
		if got, err := operate.ParseTime(text, now); errclass.HintOf(err) == "" {
			t.Errorf("%q: %s, %v", text, got, err)
		}
	}
}

func TestEvents_APageOfTheHistoryIsReadByItsIndex(t *testing.T) {
	tier.Full(t)
	on(t, "postgres", func(w *world) {
		w.exec(`INSERT INTO outbox_delivered (slot, delivered_at, id, event_id, generation, topic, key, content_type, created_at, queued_at, attempts)
			SELECT (n / 2000 + 5) % 8, timestamptz '2020-01-01' + n / 7 * interval '1s', n, gen_random_uuid(), 0, 't', '', '', now(), now(), 0
			FROM generate_series(1, 15999) n; ANALYZE outbox_delivered`)
		p := ok(w.Plan(w.t.Context(), operate.Replay, operate.Filter{FromRow: 5995, ToRow: 11100}))(w)
		w.equal("events, and the order where the ring closes", []any{p.Total, p.Sample[0].Row, p.Sample[9].Row}, "[5106 5995 6004]")
		var plan string
		text := w.PageQuery(operate.Search{State: operate.Delivered, After: &p.Sample[0].Ref, Limit: 50})
		w.check(w.DB.QueryRowContext(w.t.Context(), "EXPLAIN (FORMAT YAML) "+text).Scan(&plan))
		if strings.Contains(plan, "Seq Scan") {
			w.t.Error(plan)
		}
	})
}

func TestAdopted_EachKindOfIDAndMark(t *testing.T) {
	on(t, ownTables+" mysql", func(w *world) {
		type table struct {
			columns, tail string
			mapping       adopted.Mapping
		}
		flag := adopted.Mapping{Sent: adopted.Sent{Column: "sent", As: adopted.SentFlag}}
		withEvent := flag
		withEvent.EventID, withEvent.Attempts = "event", "tries"
		uuid := w.spell("uuid DEFAULT gen_random_uuid()", "char(36) DEFAULT (uuid())", "text DEFAULT (hex(randomblob(16)))")
		binary := w.spell("bytea DEFAULT uuid_send(gen_random_uuid())", "binary(16) DEFAULT (unhex(replace(uuid(), '-', '')))", "blob DEFAULT (randomblob(16))")
		tables := []table{
			{"id " + uuid + " PRIMARY KEY, sent boolean NOT NULL DEFAULT false", "", flag},
			{"id " + binary + " PRIMARY KEY, event " + uuid + ", sent integer, tries integer", "", withEvent},
		}
		if w.Dialect == outbox.Postgres {
			tables = append(tables, table{"id bigserial, sent boolean, PRIMARY KEY (id, created)", " PARTITION BY RANGE (created); CREATE TABLE rest PARTITION OF theirs DEFAULT", flag})
		}
		if w.Dialect == outbox.MySQL {
			tables = append(tables, table{"id bigint AUTO_INCREMENT, sent boolean, PRIMARY KEY (id, created)", "", flag})
		}
		for _, table := range tables {
			w.t.Log(table.columns)
			w.adopt(table.columns, table.tail, table.mapping)
			for i := range 4 {
				w.write("orders", fmt.Sprint("a", i))
				w.later()
			}
			w.settle(storeapi.Settlement{Marks: []storeapi.Mark{{Ref: w.fetch()[0].Ref, Held: storeapi.HeldBlocked, Attempts: 1}}})
			w.do(operate.Retry, all, 1)
			w.do(operate.Skip, operate.Filter{Key: "a"}, 1)
			w.bury()
			w.equal("dead", w.list(operate.Dead, all), "[a0 a1 a2 a3]")
			w.newest(operate.Dead, all)
			w.exec("DELETE FROM theirs WHERE type = 't3'")
			id := w.start(operate.RetryDead, all)
			w.run(id)
			w.equal("a dead letter without its row stays", []any{w.outcomes(id), w.list(operate.Dead, all)}, "[[done done done missed] [a3]]")
			w.equal("sent", payloads(w.deliver()), "[a0 a1 a2]")
			w.equal("delivered", w.list(operate.Delivered, all), "[a0 a1 a2]")
			w.newest(operate.Delivered, all)
			var named operate.Filter
			w.check(named.AddID(ok(w.Plan(w.t.Context(), operate.Replay, operate.Filter{Type: "t1"}))(w).Sample[0].Identity))
			w.do(operate.Replay, named, 1)
			w.do(operate.Prune, operate.Filter{Until: w.later()}, 2)
			w.equal("sent", payloads(w.deliver()), "[a1]")
			w.do(operate.Discard, all, 1)
			w.refuses(operate.Erase, named, "changes no payload")
			w.exec("DROP TABLE theirs")
		}
		w.adopt(w.serial(), "", adopted.Mapping{Sent: adopted.Sent{As: adopted.SentDelete}})
		w.write("orders", "b0")
		w.bury()
		w.do(operate.RetryDead, all, 1)
		w.equal("a dead letter whose row was deleted", payloads(w.deliver()), "[b0]")
		w.do(operate.Replay, all, 1)
		w.equal("a deleted row", payloads(w.deliver()), "[b0]")
	})
}

func TestAdopted_ADeadLetterStaysWhereATriggerKeepsTheMark(t *testing.T) {
	on(t, "sqlite-adopted", func(w *world) {
		w.write("orders", "a1")
		w.bury()
		w.exec("CREATE TRIGGER keep BEFORE UPDATE ON theirs BEGIN SELECT RAISE(IGNORE); END")
		if _, err := w.Run(w.t.Context(), w.start(operate.RetryDead, all), ann, operate.Pace{}); !strings.Contains(errclass.HintOf(err), "triggers") {
			w.t.Errorf("retry: %v", err)
		}
		w.equal("dead", w.list(operate.Dead, all), "[a1]")
	})
}

func TestDiscard_AClassIsNotLookedForInTheErrorsOfOtherClasses(t *testing.T) {
	on(t, "memory sqlite", func(w *world) {
		w.write("orders", "a1 b1")
		rows := w.fetch()
		w.settle(storeapi.Settlement{Dead: []storeapi.Death{
			{Ref: rows[0].Ref, Class: "rejected", Cause: "no such queue"},
			{Ref: rows[1].Ref, Class: "permanent", Cause: "rejected as too large"},
		}})
		w.do(operate.Discard, operate.Filter{Cause: "rejected"}, 1)
		w.equal("kept", w.list(operate.Dead, operate.Filter{Cause: "rejected as"}), "[b1]")
	})
}

func TestDiscard_TheIDOfAnotherDatabaseNamesNoRowOfThisOne(t *testing.T) {
	on(t, "memory sqlite sqlite-adopted", func(w *world) {
		w.write("orders", "a1 b1 c1")
		w.bury()
		ours := ok(w.Plan(w.t.Context(), operate.Discard, operate.Filter{Key: "b"}))(w).Sample[0].Identity
		var named operate.Filter
		for _, id := range []string{"other/theirs/1", "other/theirs/2", ours, "2026/01/03"} {
			w.check(named.AddID(id))
		}
		w.do(operate.Discard, named, 1)
		w.equal("kept", w.list(operate.Dead, all), "[a1 c1]")
	})
}

func TestAdopted_AUUIDIsFoundHoweverItIsSpelled(t *testing.T) {
	on(t, ownTables, func(w *world) {
		const odd = "0190C8e2-7d11-7B0e-9d4b-3f1c2a5e8a10"
		named := operate.Filter{EventIDs: []outbox.ID{ok(outbox.ParseID(strings.ToLower(odd)))(w)}}
		text := w.spell("text", "varchar(36) COLLATE utf8mb4_bin", "text") + " DEFAULT '" + odd + "'"
		for eventID, columns := range map[string]string{"": "id " + text + " PRIMARY KEY", "event": w.serial() + ", event " + text} {
			w.adopt(columns+", sent boolean", "", adopted.Mapping{EventID: eventID, Sent: adopted.Sent{Column: "sent", As: adopted.SentFlag}})
			w.write("orders", "a1")
			w.bury()
			for _, a := range []operate.Action{operate.RetryDead, operate.Replay} {
				w.store = nil // as a command's, which has not read the row
				w.Outbox = ok(w.open().(*adopted.Store).Operate(false))(w)
				w.later()
				w.do(a, named, 1)
				w.equal("sent", payloads(w.deliver()), "[a1]")
			}
			w.exec("DROP TABLE theirs")
		}
	})
}

// newest lists events newest first in small pages, and checks that this reverses the usual list.
func (w *world) newest(state operate.State, f operate.Filter) (names []string) {
	w.t.Helper()
	var got []operate.Ref
	for cursor, more := "", true; more; more = cursor != "" {
		page := ok(w.NewestEvents(w.t.Context(), state, f, cursor, 2))(w)
		for _, e := range page.Events {
			got, names = append(got, e.Ref), append(names, e.Key+strings.TrimPrefix(e.Type, "t"))
		}
		cursor = page.Next
	}
	oldest, _, err := w.Events(w.t.Context(), state, f, "", 1000)
	w.check(err)
	slices.Reverse(oldest)
	if !slices.EqualFunc(got, oldest, func(r operate.Ref, e operate.Event) bool { return r == e.Ref }) {
		w.t.Fatalf("%s events newest first: %v, want the reverse of the list: %v", state, got, oldest)
	}
	return names
}

func TestNewestEvents_ReverseEachList(t *testing.T) {
	on(t, allTables, func(w *world) {
		w.write("orders", "a1 a2 a3 a4 a5")
		w.deliver()
		w.write("orders", "d1 e1 f1")
		w.bury()
		w.write("orders", "p1 p2 p3")
		w.equal("pending", w.newest(operate.Pending, all), "[p3 p2 p1]")
		w.equal("dead", len(w.newest(operate.Dead, all)), "3")
		w.equal("delivered", len(w.newest(operate.Delivered, all)), "5")
		if w.mapping != nil {
			return
		}
		ctx, now, history := w.t.Context(), w.later(), w.Backend.History()
		w.equal("counts", []int64{ok(history.Count(ctx, 9))(w), ok(history.Count(ctx, 2))(w), ok(w.Backend.Monitor().Health(ctx))(w).DeadEvents}, "[5 2 3]")
		for since, want := range map[time.Time]string{now.Add(-time.Hour): "4 5", now: "0 0"} {
			var tallied int64
			for _, tally := range ok(history.Tallies(ctx, since))(w) {
				tallied += tally.Rows
			}
			w.equal("deliveries and tallies", fmt.Sprint(len(ok(history.Deliveries(ctx, since, now, 4))(w)), tallied), want)
		}
	})
}

func TestNewestEvents_CrossFromRowsToReplayedCopies(t *testing.T) {
	on(t, "sqlite", func(w *world) {
		w.adopt(w.serial(), "", adopted.Mapping{Sent: adopted.Sent{As: adopted.SentDelete}})
		w.write("orders", "a1 a2 a3")
		w.deliver()
		w.equal("history", len(ok(w.Deliveries(w.t.Context(), time.Now().Add(-time.Hour), time.Now().Add(time.Hour), 10))(w)), "3")
		w.do(operate.Replay, all, 3)
		w.write("orders", "p1 p2 p3")
		w.equal("pending", w.newest(operate.Pending, all), "[p3 p2 p1 a3 a2 a1]")
	})
}

func TestNewestEvents_ASearchForARareEventStopsAndCanGoOn(t *testing.T) {
	tier.Full(t)
	on(t, "postgres postgres-adopted", func(w *world) {
		w.write("rare", "a1")
		w.deliver()
		insert := `INSERT INTO outbox_delivered (slot, id, event_id, generation, topic, key, content_type, created_at, queued_at, attempts)
			SELECT n % 8, n + 1, gen_random_uuid(), 0, 'common', '', '', now(), now(), 0`
		if w.mapping != nil {
			insert = "INSERT INTO theirs (topic, sent) SELECT 'common', now()"
		}
		w.exec(insert + " FROM generate_series(1, 10001) n")
		rare := operate.Filter{Topic: "rare"}
		first := ok(w.NewestEvents(w.t.Context(), operate.Delivered, rare, "", 50))(w)
		second := ok(w.NewestEvents(w.t.Context(), operate.Delivered, rare, first.Next, 50))(w)
		w.equal("pages", fmt.Sprint(len(first.Events), first.StoppedAfter, len(second.Events), second.StoppedAfter, second.Next == ""), "0 10000 1 0 true")
	})
}

// A backend reads the rows of a state in one way if they are few, and in another if they are many.
func TestEvents_APageHasOnlyItsStateBesideManyOthers(t *testing.T) {
	tier.Full(t)
	on(t, ownTables+" mysql mongodb", func(w *world) {
		page := func(state operate.State) (keys []string) {
			search := operate.Search{State: state, Limit: 3, Now: ok(w.Now(w.t.Context()))(w)}
			for _, e := range ok(w.Backend.Events().Page(w.t.Context(), search))(w) {
				keys = append(keys, e.Key)
			}
			return keys
		}
		w.insert(slices.Repeat([]outbox.Event{{Topic: "t", Key: "later", Payload: []byte("1"), AvailableAt: time.Now().AddDate(0, 1, 0)}}, 5100)...)
		w.write("t", "a1")
		w.equal("few", page(operate.Pending), "[a]")
		w.write("t", strings.Repeat("b1 ", 5100))
		w.equal("many", [][]string{page(operate.Pending), page(operate.Scheduled), page(operate.Held)}, "[[a b b] [later later later] []]")
	})
}

func TestAdopted_APageHasOnlyItsState(t *testing.T) {
	on(t, "postgres mariadb", func(w *world) {
		at := w.spell("timestamptz", "datetime(6)", "")
		w.adopt(w.serial()+", sent "+at+", due "+at, "", adopted.Mapping{Sent: adopted.Sent{Column: "sent"}, AvailableAt: "due"})
		w.write("orders", "a1 b1")
		w.exec("UPDATE theirs SET due = '2099-01-01' WHERE id = 1")
		for _, state := range []operate.State{operate.Pending, operate.Scheduled} {
			page := ok(w.Backend.Events().Page(w.t.Context(), operate.Search{State: state, Limit: 3, Now: time.Now()}))(w)
			if len(page) != 1 || page[0].State != state {
				w.t.Errorf("%s: %+v", state, page)
			}
		}
	})
}

func TestContents_GivesEachEventItsOwnPayload(t *testing.T) {
	on(t, allTables, func(w *world) {
		w.write("orders", "a1 a2 b1")
		w.deliver()
		w.write("orders", "d1 d2 e1")
		w.bury()
		w.write("orders", "p1 p2 q1")
		for _, state := range []operate.State{operate.Delivered, operate.Dead, operate.Pending} {
			events, _, err := w.Events(w.t.Context(), state, all, "", 10)
			w.check(err)
			contents := ok(w.Contents(w.t.Context(), []operate.Ref{events[2].Ref, events[0].Ref}))(w)
			w.equal("contents", len(contents), "2")
			for _, e := range []operate.Event{events[0], events[2]} {
				w.equal("payload", string(contents[e.Ref].Payload), e.Key+strings.TrimPrefix(e.Type, "t"))
			}
		}
	})
}
