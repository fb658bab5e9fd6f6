//go:build linux

package compare

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/prometheus/procfs"
)

type postgresDatabase struct{ *run }

// openPostgres creates a database with the business tables, and points the run at it.
func openPostgres(r *run) database {
	r.url = r.pg.Database(r.t)
	var err error
	r.db, err = pgxpool.New(r.t.Context(), fmt.Sprintf("%s&pool_max_conns=%d", r.url, connections))
	r.check(err)
	r.t.Cleanup(r.db.Close)

	backend, err := procfs.NewProc(ask[int](r, "SELECT pg_backend_pid()"))
	r.check(err)
	stat, err := backend.Stat()
	r.check(err)
	r.serverPID, r.topic = stat.PPID, r.db.Config().ConnConfig.Database

	r.exec("CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL, events int NOT NULL) WITH (fillfactor = 70)")
	r.exec("INSERT INTO account SELECT id, 0, 0 FROM generate_series(0, $1::int - 1) id", accounts)
	r.exec(`CREATE TABLE orders (id bigserial PRIMARY KEY, account int NOT NULL, amount bigint NOT NULL, status text NOT NULL,
		created_at timestamptz NOT NULL DEFAULT now())`)
	return postgresDatabase{r}
}

func (d postgresDatabase) placeOrder(e *event) (committing time.Time, err error) {
	ctx := d.t.Context()
	err = pgx.BeginFunc(ctx, d.db, func(tx pgx.Tx) error {
		err := tx.QueryRow(ctx, "UPDATE account SET balance = balance + 10, events = events + 1 WHERE id = $1 RETURNING events", e.Account).Scan(&e.Nth)
		if err == nil {
			_, err = tx.Exec(ctx, "INSERT INTO orders (account, amount, status) VALUES ($1, 10, 'placed')", e.Account)
		}
		if err == nil {
			_, err = tx.Exec(ctx, "INSERT INTO outbox ("+d.c.columns+") VALUES ($1, $2, 'OrderPlaced', $3)",
				d.topic, strconv.Itoa(e.Account), e.payload())
		}
		committing = time.Now()
		return err
	})
	return committing, err
}

func (d postgresDatabase) insertEvents(keys []string, payloads [][]byte) {
	insert := fmt.Sprintf("INSERT INTO outbox (%s) SELECT $1, k, 'OrderPlaced', p FROM unnest($2::text[], $3::%s[]) AS e(k, p)",
		d.c.columns, d.c.payloadType)
	d.exec(insert, d.topic, keys, payloads)
}

func (d postgresDatabase) eventCounts() []int {
	return ask[[]int](d.run, "SELECT array_agg(events ORDER BY id) FROM account")
}

func (d postgresDatabase) setEventCounts(counts []int) {
	d.exec("UPDATE account SET events = c.n FROM unnest($1::int[]) WITH ORDINALITY AS c(n, place) WHERE id = c.place - 1", counts)
}

func (d postgresDatabase) deleteEvents(deleted *atomic.Int64) {
	tag, err := d.db.Exec(d.t.Context(), "DELETE FROM outbox")
	d.check(err)
	deleted.Add(tag.RowsAffected())
}

func (d postgresDatabase) isEmpty() bool {
	return ask[bool](d.run, "SELECT NOT EXISTS (SELECT FROM outbox)")
}

func (d postgresDatabase) hasHistory() bool {
	return ask[bool](d.run, "SELECT EXISTS (SELECT FROM outbox_delivered)")
}

func (d postgresDatabase) analyze() { d.exec("VACUUM ANALYZE") }

// releaseLog drops Debezium's slot, which would keep the log and the database.
func (d postgresDatabase) releaseLog() {
	d.await("the replication slot to be free", func() bool {
		_, err := d.db.Exec(context.WithoutCancel(d.t.Context()),
			"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = current_database()")
		return err == nil
	})
}
