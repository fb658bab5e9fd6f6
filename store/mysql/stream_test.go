package mysql

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/relay"
)

// streaming reads a stream as a relay does.
type streaming struct {
	*setup
	*tailing
	opened *Store
	stream *stream
}

func startStream(t *testing.T, s *setup) *streaming {
	t.Helper()
	r := &streaming{setup: s, opened: s.open(t)}
	r.tailing = tail(t, r.opened)
	r.stream = r.opened.tailer.stream.Load()
	r.stream.patience = time.Hour
	fetchRows(t, r.opened, relay.FetchQuery{Tailing: true})
	return r
}

// after runs statements of which one transaction rings, and reads the stream.
func (r *streaming) after(t *testing.T, statements ...string) relay.Tailed {
	t.Helper()
	rings := r.rings.Load()
	r.inSession(t, statements...)
	r.rung(t, "the log", rings+1)
	return r.next(t)
}

func (r *streaming) next(t *testing.T) relay.Tailed {
	t.Helper()
	out, err := r.stream.Next(t.Context(), 100, 1<<20)
	must(t, err)
	return out
}

func wantTailed(t *testing.T, out relay.Tailed, want string) {
	t.Helper()
	var got []string
	for i := range out.Rows {
		got = append(got, string(out.Rows[i].Payload))
	}
	for word, is := range map[string]bool{"gap": out.Gap, "waiting": out.Waiting, "more": out.More} {
		if is {
			got = append(got, word)
		}
	}
	if strings.Join(got, " ") != want {
		t.Errorf("the stream gave %q, want %q", got, want)
	}
}

func keyed(payload string) string {
	return "INSERT INTO {{outbox}} (topic, `key`, payload) VALUES ('t', 'k', '" + payload + "')"
}

func TestStream_ReturnsOnlyWhatTheTableConfirms(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newTailSetup(t, d)
		a, b, no, xid := keyed("a"), keyed("b"), keyed("no"), " '"+d.name+"'"
		const unlogged, logged = "SET sql_log_bin = 0", "SET sql_log_bin = 1"
		for _, c := range []struct {
			name, want string
			statements []string
		}{
			{"with and without a key", "a x b", []string{"BEGIN", a, insertEvent, b, "COMMIT"}},
			{"a savepoint", "a b", []string{"BEGIN", a, "SAVEPOINT s", no, "ROLLBACK TO s", b, "COMMIT"}},
			{"compression", "a", []string{"SET @x = 0 /*!80020 , binlog_transaction_compression = ON */", a}},
			{"XA", "gap", []string{"XA START" + xid, no, "XA END" + xid, "XA PREPARE" + xid, "XA ROLLBACK" + xid}},
			{"its own delete", "gap", []string{"BEGIN", no, "DELETE FROM {{outbox}}", "COMMIT"}},
			{"its own update", "gap", []string{"BEGIN", a, "UPDATE {{outbox}} SET type = 'other'", "COMMIT"}},
			{"a later delete", "waiting", []string{no, "DELETE FROM {{outbox}}"}},
			{"a later update", "gap", []string{no, unlogged, "UPDATE {{outbox}} SET payload = 'a'"}},
			{"another key's mark", "a", []string{unlogged, insertEvent, logged, "UPDATE {{outbox}} SET held = 'blocked'", a}},
			{"an unlogged earlier row", "gap", []string{unlogged, a, logged, b}},
			{"a held key", "gap", []string{unlogged, a, logged, "UPDATE {{outbox}} SET held = 'blocked'", b}},
			{"a pause", "gap", []string{"INSERT INTO {{control}} (kind, name) VALUES ('topic', 't')", a}},
			{"a minimal image", "gap", []string{"SET binlog_row_image = MINIMAL", a}},
			{"a statement", "gap", []string{"SET binlog_format = STATEMENT", a}},
			{"a backlog", "gap", []string{insertRows("'t'", 10*streamRows)}},
			{"appended columns", "a", []string{"ALTER TABLE {{outbox}} ADD tenant CHAR(99) DEFAULT 'x', ADD e ENUM('a') DEFAULT 'a', " +
				"ADD at TIMESTAMP(3) DEFAULT NOW(3), ADD v INT AS (attempts + 1) VIRTUAL", a}},
			{"a rare type", "gap", []string{"ALTER TABLE {{outbox}} ADD rare BIT(3) DEFAULT 1", a}},
			{"moved columns", "gap", []string{"ALTER TABLE {{outbox}} DROP rare, MODIFY schema_version INT AFTER subject_version", a}},
		} {
			t.Run(c.name, func(t *testing.T) {
				s.Exec(t, "DELETE FROM {{outbox}}; DELETE FROM {{control}}")
				wantTailed(t, startStream(t, s).after(t, c.statements...), c.want)
			})
		}
	})
}

func TestStream_MakesTheEventsOfAFetch(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		r := startStream(t, newTailSetup(t, d))
		const insert = "INSERT INTO {{outbox}} (topic, `key`, type, schema_version, subject_version, payload, headers, created_at) VALUES "
		out := r.after(t, insert+`('t', '', NULL, NULL, NULL, NULL, NULL, '1999-12-31 00:00:00.999999'),
			('t', REPEAT('é😀', 150), 'Tÿpe', 2147483647, 1 << 62, '', '{}', '2024-02-29 23:59:59.000001'),
			('u', 'k', '', -7, -1, x'00ff80', JSON_OBJECT('q', '"<é>\\ 😀', 'e', '', 'long', REPEAT('x', 300)), '9999-01-01'),
			('u', 'k', 't', 0, 0, REPEAT('x', 70000), '{"a": "b"}', '1000-01-01')`)
		if want := fetchRows(t, r.opened, relay.FetchQuery{}).Rows; len(want) != 4 || !reflect.DeepEqual(out.Rows, want) {
			t.Errorf("streamed %.2000s\nfetched %.2000s", fmt.Sprint(out.Rows), fmt.Sprint(want))
		}
		if !r.opened.db.opened.Load().server.MariaDB {
			wantTailed(t, r.after(t, `INSERT INTO {{outbox}} (topic, headers) VALUES ('t', '{"n": 1.50}')`), "gap")
		}
	})
}

func TestStream_KnowsWhatTheRelayHas(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		r := startStream(t, newTailSetup(t, d))
		wantTailed(t, r.after(t, keyed("a")), "a")
		wantTailed(t, r.after(t, keyed("b")), "b")
		if out := r.after(t, "INSERT INTO {{outbox}} (topic, available_at) VALUES ('t', UTC_TIMESTAMP() + INTERVAL 1 HOUR)"); len(out.Rows) > 0 || out.Next != sweepEvery {
			t.Errorf("a scheduled row gave %+v", out)
		}
		if out := r.after(t, "INSERT INTO {{outbox}} (topic, queued_at, available_at) VALUES ('t', '2020-01-01', '2020-01-02')"); len(out.Rows) > 0 || out.Next != soonest {
			t.Errorf("a scheduled row that is due gave %+v", out)
		}
		// The first row takes an id that the relay has for another event.
		wantTailed(t, r.after(t, "TRUNCATE {{outbox}}", "SET sql_log_bin = 0", keyed("c"), "SET sql_log_bin = 1", keyed("d")), "gap")
		must(t, r.opened.SetPaused(t.Context(), relay.Control{Kind: "topic", Name: "other"}))
		fetchRows(t, r.opened, relay.FetchQuery{Tailing: true})
		out := r.after(t, "INSERT INTO {{control}} (kind, name) VALUES ('topic', 't')", keyed("e"))
		wantTailed(t, out, "e")
		if len(out.Paused) != 2 || out.Now.IsZero() {
			t.Errorf("after a second pause: %+v", out)
		}

		out = r.after(t, insertRows("'t'", 101))
		if rest := r.next(t); len(out.Rows) != 100 || !out.More || len(rest.Rows) != 1 || rest.More {
			t.Errorf("%d and %d of 101 rows", len(out.Rows), len(rest.Rows))
		}
		wantTailed(t, r.after(t, keyed("no"), "DELETE FROM {{outbox}}"), "waiting")
		r.stream.patience = -1
		wantTailed(t, r.next(t), "gap")
	})
}

func TestStream_ASweepReturnsRowsOnlyIfTheLogLacksOne(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		r, sweep := startStream(t, newTailSetup(t, d)), relay.FetchQuery{Tailing: true, Sweep: true}
		r.Exec(t, keyed("a"))
		r.rung(t, "the first row", 1)
		wantIDs(t, fetchRows(t, r.opened, sweep).Rows)
		r.inSession(t, "SET sql_log_bin = 0", keyed("b"))
		wantIDs(t, fetchRows(t, r.opened, sweep).Rows, 1, 2)
		r.stream.log.waiting.times[0] = time.Now().Add(-10 * r.stream.patience) // which must not age the next row
		wantTailed(t, r.after(t, keyed("c")), "c")
	})
}

func TestStream_EndsWhenItSavesNothing(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		r := startStream(t, newTailSetup(t, d))
		for range mostDebt / gapDebt {
			r.stream.fetched(relay.FetchQuery{}, &relay.Fetched{})
		}
		if err := receive(t, "the end", r.ended); !errors.Is(err, context.Canceled) {
			t.Errorf("ended with %v", err)
		}
		streams := func() bool {
			defer tail(t, r.opened).stop()
			return r.opened.tailer.stream.Load() != nil
		}
		if resting, again := streams(), streams(); resting || !again {
			t.Errorf("the next tails have a stream: %t, %t", resting, again)
		}
		r.Exec(t, "DROP INDEX {{name:outbox_key}} ON {{outbox}}")
		if streams() {
			t.Error("a stream without the index of its check")
		}
	})
}

func TestStreamWorth_EndsAfterMostlySlowChecks(t *testing.T) {
	for slowOfTen, want := range map[int]bool{4: false, 6: true} {
		ended := false
		w := streamWorth{fastest: time.Millisecond, giveUp: func() { ended = true }}
		for i := range 10 * mostDebt {
			w.checked(1, map[bool]time.Duration{false: time.Millisecond, true: 10 * time.Millisecond}[i%10 < slowOfTen])
		}
		if ended != want {
			t.Errorf("%d slow checks of ten: ended %t", slowOfTen, ended)
		}
	}
}
