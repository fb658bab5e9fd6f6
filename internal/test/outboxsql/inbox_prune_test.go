package outboxsql

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

func TestInboxForget_AForgottenEventIsAppliedAgain(t *testing.T) {
	onEach(t, func(t *testing.T, db *database) {
		box := newInbox(t, db)
		batch(t, db, box, messages("1", "2", "3"))
		process(t, db, box, "other", inbox.Message{ID: "1"})
		for _, c := range []struct {
			ids  []string
			want int64
		}{{nil, 0}, {[]string{"1", "3", "never"}, 2}} {
			tx := db.begin(t)
			if n, err := box.Forget(t.Context(), tx, "c", c.ids...); n != c.want || err != nil {
				t.Errorf("forgot %d of %q, %v", n, c.ids, err)
			}
			must(t, tx.commit())
		}
		if got := batch(t, db, box, messages("1", "2", "3")); fmt.Sprint(got) != "[1 3]" {
			t.Errorf("applied again: %q", got)
		}
		if process(t, db, box, "other", inbox.Message{ID: "1"}) {
			t.Error("another consumer forgot it too")
		}
	})
}

// ages makes the rows that match older.
func ages(t *testing.T, db *database, by time.Duration, where string) {
	t.Helper()
	change := fmt.Sprintf("applied_at - interval '%d' second", int(by.Seconds()))
	if db.dialect == outbox.SQLite {
		change = fmt.Sprintf("applied_at - %d", by.Milliseconds())
	}
	db.exec(t, db.names.Expand(db.dialect, "UPDATE {{inbox}} SET applied_at = "+change+" WHERE "+where))
}

func TestInboxPrune_RemovesWhatIsOlderThanTheRetention(t *testing.T) {
	each(t, servers, func(t *testing.T, db *database) {
		box := newInbox(t, db)
		ids := make([]string, 2_500) // more than two pages
		for i := range ids {
			ids[i] = fmt.Sprint(i)
		}
		batch(t, db, box, messages(ids...))
		process(t, db, box, "other", inbox.Message{ID: "1"})
		ages(t, db, 50*time.Hour, "identity LIKE '%1'")
		ages(t, db, 48*time.Hour-10*time.Minute, "identity LIKE '%2'")
		for _, want := range []int64{250, 0} {
			if n, err := box.Prune(t.Context(), db.sql, "c", inbox.Retention{Redelivery: 24 * time.Hour}); n != want || err != nil {
				t.Fatalf("removed %d, want %d, %v", n, want, err)
			}
		}
		if n := db.count(t, `SELECT count(*) FROM {{inbox}} WHERE consumer <> '`+inbox.PrunedEarly+`'`); n != 2_251 {
			t.Errorf("%d rows left", n)
		}
		if n := db.count(t, `SELECT count(*) FROM {{inbox}} WHERE identity = 'c`+inbox.LostEntries+`'`); n != 1 {
			t.Errorf("the loss of entries is recorded %d times", n)
		}
	})
}

// A handler that takes long holds an inbox row. Neither it nor other consumers may meet the
// locks of a Prune beside it, nor may that wait for it.
func TestInboxPrune_BesideAnOpenTransaction(t *testing.T) {
	servers := map[string]func(*testing.T, outbox.Names) *database{"postgres": openStdlib, "mariadb": openMariaDB, "mysql": openMySQL}
	each(t, servers, func(t *testing.T, db *database) {
		box := newInbox(t, db)
		batch(t, db, box, messages("a", "c", "e", "g"))
		ages(t, db, 50*time.Hour, "identity <> 'e'")
		tx := db.begin(t)
		claim := func(id string) {
			t.Helper()
			if applied, err := box.Process(t.Context(), tx, "c", inbox.Message{ID: id}, func(context.Context) error { return nil }); !applied || err != nil {
				t.Fatalf("event %s: applied %t, %v", id, applied, err)
			}
		}
		claim("f")
		if n, err := box.Prune(t.Context(), db.sql, "c", inbox.Retention{Redelivery: 24 * time.Hour}); n != 3 || err != nil {
			t.Fatalf("removed %d, want 3, %v", n, err)
		}
		claim("d")
		must(t, tx.commit())
	})
}

// S108: what the retention is worth is decided before anything is removed.
func TestS108_ARetentionShorterThanRedeliveryIsRefused(t *testing.T) {
	t.Parallel()
	db := openSQLite(t, outbox.Names{})
	box := newInbox(t, db)
	list := messages("1", "2", "3")
	batch(t, db, box, list)
	const day = 24 * time.Hour
	// The consumer stood still for twice a week, and its queue keeps a week.
	ages(t, db, 7*day, "true")
	for _, r := range []inbox.Retention{
		{},
		{Keep: 30 * day},
		{Redelivery: 7 * day, Keep: 7 * day},
		{Redelivery: 7 * day, Replay: 3 * day, Keep: 9 * day},
		{Redelivery: 7 * day, Replay: -1},
	} {
		if n, err := box.Prune(t.Context(), db.sql, "c", r); !errors.Is(err, inbox.ErrRetention) || n != 0 {
			t.Errorf("%+v: removed %d, %v", r, n, err)
		}
	}
	if n, err := box.Prune(t.Context(), db.sql, "c", inbox.Retention{Redelivery: 7 * day}); n != 0 || err != nil {
		t.Errorf("removed %d, %v", n, err)
	}
	if fresh := batch(t, db, box, list); len(fresh) != 0 {
		t.Errorf("applied again: %q", fresh)
	}
}

func TestInbox_AMissingTableSaysWhatToDo(t *testing.T) {
	each(t, servers, func(t *testing.T, db *database) {
		box, err := inbox.New(db.dialect, inbox.Config{Names: outbox.Names{Inbox: "seen"}})
		must(t, err)
		_, err = box.Process(t.Context(), db.begin(t), "c", inbox.Message{ID: "1"}, nil)
		if err == nil || !strings.Contains(err.Error(), `(hint: run "postrider migrate up" in the consumer's database)`) {
			t.Errorf("%v", err)
		}
	})
}

func TestInbox_AMissingRightSaysWhatToDo(t *testing.T) {
	t.Parallel()
	db := openStdlib(t, outbox.Names{})
	box := newInbox(t, db)
	_, err := box.Process(t.Context(), beginPgx(t, insertOnly(t, db, "public.outbox")), "c", inbox.Message{ID: "1"}, nil)
	if err == nil || !strings.HasSuffix(err.Error(), "(hint: GRANT INSERT ON public.inbox TO the consumer's role)") {
		t.Errorf("%v", err)
	}
	_, err = box.Forget(t.Context(), beginPgx(t, insertOnly(t, db, "public.inbox")), "c", "1")
	if err == nil || !strings.HasSuffix(err.Error(), "(hint: GRANT SELECT, DELETE ON public.inbox TO the consumer's role)") {
		t.Errorf("%v", err)
	}
}
