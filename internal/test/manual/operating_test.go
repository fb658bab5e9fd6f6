//go:build unix

package manual

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	_ "modernc.org/sqlite"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestActing(t *testing.T) {
	t.Parallel()
	r := open(t, "docs/guides/operator-commands.md")
	r.run(`export POSTRIDER_DATABASE=sqlite:app.db POSTRIDER_BROKER=file:events.jsonl
		postrider migrate up
		postrider write --topic orders --key o-17 --payload '{}'`)
	r.followUpTo("pause")
	r.run("postrider relay >relay.log 2>&1 &")
	r.await("grep -q o-17 events.jsonl")
	r.follow()
}

// sqlite runs a statement in a file of the reader's folder, and returns the database.
func (r *reader) sqlite(file, statement string) *sql.DB {
	r.t.Helper()
	db, err := sql.Open("sqlite", filepath.Join(r.dir, file))
	testutil.Must(r.t, err)
	r.t.Cleanup(func() { db.Close() })
	_, err = db.ExecContext(r.t.Context(), statement)
	testutil.Must(r.t, err)
	return db
}

// deliverToBilling delivers orders to a SQL inbox, whose table apply_event gets a row for each that is applied.
func (r *reader) deliverToBilling(orders int) (billing *sql.DB) {
	r.run(`export POSTRIDER_DATABASE=sqlite:app.db BILLING_URL=sqlite:billing.db POSTRIDER_BROKER='sql+sqlite:billing.db?consumer=billing'
		postrider migrate up
		postrider migrate up --database "$BILLING_URL"`)
	billing = r.sqlite("billing.db", "CREATE TABLE apply_event (topic, key, type, payload, headers, identity)")
	r.run(fmt.Sprintf(`printf '{"payload": %%d}\n' $(seq %d) | postrider write --topic orders --type placed --jsonl -
		postrider relay --once`, orders))
	return billing
}

func TestReplay_AppliesThousandsOfEventsAgain(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	r := open(t, "docs/guides/replay.md", "since=2026-01-31T14:00:00Z\n", "since=$START\n")
	r.run("START=$(date -u +%Y-%m-%dT%H:%M:%SZ)")
	billing := r.deliverToBilling(2400)
	r.followUpTo("reconcile")
	r.run("postrider relay --once")
	r.follow()
	var twice int
	testutil.Must(t, billing.QueryRowContext(t.Context(), "SELECT count(*) FROM (SELECT 1 FROM apply_event GROUP BY identity HAVING count(*) = 2)").Scan(&twice))
	if twice != 2400 {
		t.Errorf("%d events were applied exactly twice", twice)
	}
}

func TestReconcile(t *testing.T) {
	t.Parallel()
	r := open(t, "docs/guides/reconcile.md")
	r.deliverToBilling(20)
	r.sqlite("app.db", "UPDATE outbox_delivered SET created_at = created_at - 600000, delivered_at = delivered_at - 600000")
	r.sqlite("billing.db", `UPDATE inbox SET applied_at = applied_at - 900000;
		DELETE FROM inbox WHERE identity = (SELECT max(identity) FROM inbox)`)
	r.followUpTo("--grace")
	r.run("postrider relay --once")
	r.follow()
}

func TestCaptureAndBackfill(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	r := open(t, "docs/guides/capture.md")
	_, settings, _ := strings.Cut(r.block("table: outboxevent"), "postgres://admin@db/shop")
	r.save("postrider.yaml", "databases:\n  - url: ${DATABASE_URL}"+settings)
	r.run(fmt.Sprintf(`export DATABASE_URL='%s'
		psql "$DATABASE_URL" -c "CREATE TABLE outboxevent (id uuid, aggregatetype text, aggregateid text, type text, payload jsonb, traceparent text)"
		postrider migrate up`, testenv.Postgres(t).Database(t)))
	r.takeStep()
	r.run("postrider capture remove")

	r.save("postrider.yaml", `databases: [{url: "${DATABASE_URL}", capture: [{table: events, id: id, topic: topic, key: key, payload: payload}]}]`)
	r.run(`postrider migrate up
		psql "$DATABASE_URL" -c "CREATE TABLE events (n serial, id uuid DEFAULT gen_random_uuid(), topic text DEFAULT 'orders', key text DEFAULT 'o-17', payload text)"
		insert() { psql "$DATABASE_URL" -c "INSERT INTO events (payload) VALUES ('{}')"; }
		postrider capture install && insert
		postrider capture remove && insert`)
	r.followUpTo("backfill")
	r.run("insert\npostrider capture backfill --dry-run | grep 'so 1 key can end on an older event'")
	r.follow()
}
