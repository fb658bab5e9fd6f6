//go:build linux

package chaos

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/postrider/postrider/outbox"
)

// cancelled stands in the table written in place of the version of a row that must not be sent.
const cancelled = -1

// The slow writer keeps every second transaction open for slowCommit, which is long enough for
// a relay to try to move its watermark past the rows. It alone writes about account 0, and its
// next transaction commits at once. So a row that is found late also arrives out of order.
const slowCommit = 5 * time.Second

// transactionAdopted is transaction for an adopted table, in SQL that all databases take. It
// inserts an account's events while it holds the account's row lock. One transaction in ten is
// rolled back, and some commit long after transactions with higher ids.
func (w *writer) transactionAdopted(ctx context.Context) error {
	if w.stage.plan.sqlite { // it has one write lock, which the relays need too
		time.Sleep(50 * time.Millisecond)
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	tx, err := w.pool.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	var ids []string
	insert := func(key string, version int64) error {
		id, err := w.insertAdopted(ctx, tx, key, version)
		if version != cancelled {
			ids = append(ids, id)
			w.stage.ledger.put([]string{id}, rolledBack)
		}
		return err
	}
	chosen := w.accounts()
	if w.slow {
		chosen = []int{0}
	}
	for _, n := range chosen {
		name, count := fmt.Sprintf("account-%d", n), int64(1+w.rng.IntN(3))
		if _, err := tx.ExecContext(ctx, fmt.Sprintf("UPDATE account SET version = version + %d WHERE name = '%s'", count, name)); err != nil {
			return err
		}
		var last int64
		if err := tx.QueryRowContext(ctx, "SELECT version FROM account WHERE name = '"+name+"'").Scan(&last); err != nil {
			return err
		}
		for version := last - count + 1; version <= last; version++ {
			if err := insert(name, version); err != nil {
				return err
			}
		}
		if w.stage.plan.table.cancels && w.rng.IntN(10) == 0 {
			if err := insert(name, cancelled); err != nil {
				return err
			}
		}
	}
	if w.rng.IntN(5) == 0 {
		if err := insert("", 0); err != nil {
			return err
		}
	}
	w.linger()
	if w.begun++; w.slow && w.begun%2 == 1 {
		time.Sleep(slowCommit)
	}
	if w.rng.IntN(10) == 0 {
		return tx.Rollback()
	}
	w.stage.ledger.put(ids, unknown)
	if err := tx.Commit(); err != nil {
		return err
	}
	w.stage.ledger.put(ids, committed)
	return nil
}

// insertAdopted writes one row into the adopted table and its copy into the table written.
func (w *writer) insertAdopted(ctx context.Context, tx *sql.Tx, key string, version int64) (id string, err error) {
	if id = outbox.NewID().String(); w.stage.plan.table.textID { // in mixed case, and in no order
		id = "c" + rand.Text()[:10] + "_" + strings.ToLower(rand.Text()[:10])
	}
	topic := topics[w.rng.IntN(len(topics))]
	if w.slow {
		topic = topics[0]
	}
	values := fmt.Sprintf(`'%s', '%s', '%s', '{"version":%d}', '%s'`,
		id, topic, key, version, time.Now().UTC().Format("2006-01-02 15:04:05.000000"))
	const columns = "event_id, topic, aggregate, payload, created_at"
	row := "INSERT INTO events (" + columns + ") VALUES (" + values + ")"
	if version == cancelled {
		row = "INSERT INTO events (" + columns + ", status) VALUES (" + values + ", 'CANCELLED')"
	}
	if _, err = tx.ExecContext(ctx, row); err == nil {
		_, err = tx.ExecContext(ctx, fmt.Sprintf("INSERT INTO written (%s, version) VALUES (%s, %d)", columns, values, version))
	}
	return id, err
}
