//go:build linux

package compare

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	accounts    = 10_000
	writers     = 16
	payloadSize = 300
)

// An event is the nth of its account, which is its key.
type event struct {
	Account int `json:"account"`
	Nth     int `json:"nth"`
	// Backlog is the number of the backlog that the event is part of, or 0.
	Backlog int `json:"backlog"`
}

// payload is JSON. Its filler is random letters, so that compression flatters no contestant.
func (e event) payload() []byte {
	b := fmt.Appendf(make([]byte, 0, payloadSize), `{"account":%d,"nth":%d,"backlog":%d,"note":"`, e.Account, e.Nth, e.Backlog)
	for len(b) < payloadSize-len(`"}`) {
		b = append(b, 'a'+byte(rand.IntN(26)))
	}
	return append(b, `"}`...)
}

func (r *run) createBusinessTables() {
	r.exec("CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL, events int NOT NULL) WITH (fillfactor = 70)")
	r.exec("INSERT INTO account SELECT id, 0, 0 FROM generate_series(0, $1::int - 1) id", accounts)
	r.exec(`CREATE TABLE orders (id bigserial PRIMARY KEY, account int NOT NULL, amount bigint NOT NULL, status text NOT NULL,
		created_at timestamptz NOT NULL DEFAULT now())`)
}

// transact is the business transaction. It returns its event and the time at which it sent
// COMMIT. The lock on the account puts the account's events in order.
func (r *run) transact(withEvent bool) (e event, committing time.Time, err error) {
	ctx := r.t.Context()
	e.Account = rand.IntN(accounts)
	var events int64
	if withEvent {
		events = 1
	}
	err = pgx.BeginFunc(ctx, r.db, func(tx pgx.Tx) error {
		err := tx.QueryRow(ctx, "UPDATE account SET balance = balance + 10, events = events + $2 WHERE id = $1 RETURNING events",
			e.Account, events).Scan(&e.Nth)
		if err == nil {
			_, err = tx.Exec(ctx, "INSERT INTO orders (account, amount, status) VALUES ($1, 10, 'placed')", e.Account)
		}
		if err == nil && withEvent {
			_, err = tx.Exec(ctx, "INSERT INTO outbox ("+r.c.columns+") VALUES ($1, $2, 'OrderPlaced', $3)",
				r.topic, strconv.Itoa(e.Account), e.payload())
		}
		committing = time.Now()
		return err
	})
	if err == nil {
		r.written.Add(events)
	}
	return e, committing, err
}

// writeBacklog writes 100 events a transaction, with the accounts in the same random order in every run.
func (r *run) writeBacklog(backlog int) {
	ctx := r.t.Context()
	insert := fmt.Sprintf("INSERT INTO outbox (%s) SELECT $1, k, 'OrderPlaced', p FROM unnest($2::text[], $3::%s[]) AS e(k, p)",
		r.c.columns, r.c.payloadType)
	counts := ask[[]int](r, "SELECT array_agg(events ORDER BY id) FROM account")
	for chunk := range slices.Chunk(rand.New(rand.NewPCG(1, 1)).Perm(r.events), 100) {
		var keys []string
		var payloads [][]byte
		for _, i := range chunk {
			account := i % accounts
			counts[account]++
			keys = append(keys, strconv.Itoa(account))
			payloads = append(payloads, event{Account: account, Nth: counts[account], Backlog: backlog}.payload())
		}
		r.check(pgx.BeginTxFunc(ctx, r.db, pgx.TxOptions{BeginQuery: "BEGIN; SET LOCAL synchronous_commit = off"}, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, insert, r.topic, keys, payloads)
			return err
		}))
	}
	r.written.Add(int64(r.events))
	// This commit also flushes the log of the backlog.
	r.exec("UPDATE account SET events = c.n FROM unnest($1::int[]) WITH ORDINALITY AS c(n, place) WHERE id = c.place - 1", counts)
	r.exec("VACUUM ANALYZE")
}
