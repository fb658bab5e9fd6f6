package orm

import (
	"context"
	"database/sql"
	"fmt"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"

	"github.com/postrider/postrider/outbox"
)

// PlaceEnt uses ent's driver, as generated clients do. With a generated client
// that has the feature sql/execquery (ent generate --feature sql/execquery) the
// generated *ent.Tx is a transaction as it is: w.Write(ctx, tx, event).
func PlaceEnt(ctx context.Context, driver *entsql.Driver, w *outbox.Writer, o Order) error {
	began, err := driver.Tx(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = began.Rollback() }()
	insert, args := entsql.Dialect(driver.Dialect()).Insert("orders").Columns("id", "cents").Values(o.ID, o.Cents).Query()
	if err := began.Exec(ctx, insert, args, nil); err != nil {
		return err
	}
	event, err := o.placed()
	if err != nil {
		return err
	}
	tx, ok := began.(outbox.Tx)
	if !ok {
		return fmt.Errorf("ent: the transaction is a %T, without ExecContext", began)
	}
	if err := w.Write(ctx, tx, event); err != nil {
		return err
	}
	return began.Commit()
}

// JoinEnt returns a driver whose statements run in a handler's transaction. Make a client of it
// with ent.NewClient(ent.Driver(driver)).
func JoinEnt(dialectName string, tx *sql.Tx) dialect.Driver {
	return joinedDriver{entsql.NewDriver(dialectName, entsql.Conn{ExecQuerier: tx})}
}

// joinedDriver stays in its transaction where ent would begin one, as it does for UpdateOneID. A
// rollback of ent's then undoes nothing, so the handler must return each error.
type joinedDriver struct{ dialect.Driver }

func (d joinedDriver) Tx(context.Context) (dialect.Tx, error) { return dialect.NopTx(d), nil }
func (joinedDriver) Close() error                             { return nil }
