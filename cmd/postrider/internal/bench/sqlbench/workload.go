package sqlbench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/bench"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/outbox"
)

// Workload implements bench.Application.
func (t Tables) Workload(ctx context.Context, business bool, topic string, payload []byte) (dbapi.Workload, error) {
	s, err := sqldialect.Pick(dialects, t.Dialect)
	if err != nil {
		return dbapi.Workload{}, err
	}
	load := t.inserts(s, topic, payload)
	if business {
		if load, err = t.business(s, topic, payload); err != nil {
			return dbapi.Workload{}, err
		}
	}
	drop := func() { _ = load.drop(context.WithoutCancel(ctx), t) } // a leftover is replaced by the next run
	if err := load.create(ctx, t); err != nil {
		drop()
		return dbapi.Workload{}, err
	}
	return dbapi.Workload{Plain: load.plain, WithEvent: load.withEvent, Drop: drop}, nil
}

// A workload is what the writers of a bench.Write commit, without the outbox and with one event.
type workload struct {
	tables           []table
	plain, withEvent bench.Transaction
}

// A table exists while a bench.Write runs.
type table struct {
	name, columns string
	// rows is the VALUES list that the table starts with. It is optional.
	rows string
}

// inserts is the workload of writers that do nothing but insert an event. Its plain
// transaction inserts the same values into a plain table.
func (t Tables) inserts(s statements, topic string, payload []byte) workload {
	into := func(table string) bench.Transaction {
		statement := t.Names.Expand(t.Dialect, "INSERT INTO "+table) + s.values
		return func(ctx context.Context, writer, n int) error {
			_, err := t.DB.ExecContext(ctx, statement, topic, fmt.Sprintf("key-%d-%d", writer, n%100), payload)
			return err
		}
	}
	return workload{
		tables: []table{{name: "{{outbox_plain}}", columns: s.plainColumns}},
		plain:  into("{{outbox_plain}}"), withEvent: into("{{outbox}}"),
	}
}

const accounts = 10_000

// business is the workload of an application: it updates an account and inserts an order.
// The key of its event is the account.
func (t Tables) business(s statements, topic string, payload []byte) (workload, error) {
	events, err := outbox.NewWriter(t.Dialect, outbox.Config{Names: t.Names, MaxPayload: max(len(payload), 1)})
	if err != nil {
		return workload{}, err
	}
	param := sqldialect.For(t.Dialect).Param(1)
	update := t.Names.Expand(t.Dialect, "UPDATE {{outbox_account}} SET balance = balance + 10 WHERE id = "+param)
	insert := t.Names.Expand(t.Dialect, "INSERT INTO {{outbox_order}} (account, amount, status) VALUES ("+param+", 10, 'placed')")
	order := func(withEvent bool) bench.Transaction {
		return func(ctx context.Context, _, _ int) error {
			tx, err := t.DB.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			account := rand.IntN(accounts)
			if _, err = tx.ExecContext(ctx, update, account); err == nil {
				_, err = tx.ExecContext(ctx, insert, account)
			}
			if err == nil && withEvent {
				err = events.Write(ctx, tx, outbox.Event{Topic: topic, Key: "key-" + strconv.Itoa(account), Type: "bench", Payload: payload})
			}
			if err != nil {
				return errors.Join(err, tx.Rollback())
			}
			return tx.Commit()
		}
	}
	rows := make([]string, accounts)
	for i := range rows {
		rows[i] = fmt.Sprintf("(%d, 0)", i)
	}
	return workload{
		tables: []table{
			{name: "{{outbox_account}}", columns: s.accountColumns, rows: strings.Join(rows, ", ")},
			{name: "{{outbox_order}}", columns: s.orderColumns},
		},
		plain: order(false), withEvent: order(true),
	}, nil
}

// create makes the tables, in place of any that a killed run has left.
func (l workload) create(ctx context.Context, t Tables) error {
	if err := l.drop(ctx, t); err != nil {
		return err
	}
	for _, table := range l.tables {
		err := t.exec(ctx, "CREATE TABLE "+table.name+table.columns)
		if err == nil && table.rows != "" {
			err = t.exec(ctx, "INSERT INTO "+table.name+" VALUES "+table.rows)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l workload) drop(ctx context.Context, t Tables) error {
	var errs []error
	for _, table := range l.tables {
		errs = append(errs, t.exec(ctx, "DROP TABLE IF EXISTS "+table.name))
	}
	return errors.Join(errs...)
}
