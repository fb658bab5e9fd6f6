package orm

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"testing"

	entdialect "entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	"entgo.io/ent/dialect/sql/sqlgraph"
	"entgo.io/ent/schema/field"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/pgdialect"
	"gorm.io/gorm"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/database/postgres"
	"github.com/postrider/postrider/examples/orm/sqlc"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// recipe uses a library on both sides of the outbox.
type recipe struct {
	// transact commits a transaction of the library, in which it calls write.
	transact func(ctx context.Context, write func(outbox.Tx) error) error
	// store inserts an order in a handler's transaction.
	store func(ctx context.Context, tx *sql.Tx, o Order) error
}

func gormRecipe(db *gorm.DB) recipe {
	return recipe{
		transact: func(_ context.Context, write func(outbox.Tx) error) error {
			return db.Transaction(func(tx *gorm.DB) error { return write(tx.Statement.ConnPool.(outbox.Tx)) })
		},
		store: func(ctx context.Context, tx *sql.Tx, o Order) error {
			joined := JoinGorm(ctx, db, tx)
			if err := joined.Create(&Order{ID: o.ID}).Error; err != nil {
				return err
			}
			// A repository's own transaction becomes a savepoint.
			return joined.Transaction(func(nested *gorm.DB) error { return nested.Save(&o).Error })
		},
	}
}

func entRecipe(db *sql.DB) recipe {
	return recipe{
		transact: func(ctx context.Context, write func(outbox.Tx) error) error {
			tx, err := entsql.OpenDB(entdialect.Postgres, db).Tx(ctx)
			if err != nil {
				return err
			}
			return errors.Join(write(tx.(outbox.Tx)), tx.Commit())
		},
		// A generated client makes these calls for Create and UpdateOneID.
		store: func(ctx context.Context, tx *sql.Tx, o Order) error {
			driver := JoinEnt(entdialect.Postgres, tx)
			id := &sqlgraph.FieldSpec{Column: "id", Type: field.TypeInt64, Value: o.ID}
			create := sqlgraph.NewCreateSpec("orders", id)
			create.SetField("cents", field.TypeInt64, 0)
			if err := sqlgraph.CreateNode(ctx, driver, create); err != nil {
				return err
			}
			update := sqlgraph.NewUpdateSpec("orders", nil, id)
			update.SetField("cents", field.TypeInt64, o.Cents)
			return sqlgraph.UpdateNode(ctx, driver, update)
		},
	}
}

func bunRecipe(db *bun.DB) recipe {
	return recipe{
		transact: func(ctx context.Context, write func(outbox.Tx) error) error {
			return db.RunInTx(ctx, nil, func(_ context.Context, tx bun.Tx) error { return write(tx.Tx) })
		},
		store: func(ctx context.Context, tx *sql.Tx, o Order) error {
			_, err := db.NewInsert().Conn(tx).Model(&o).Exec(ctx)
			return err
		},
	}
}

func sqlcRecipe(db *sql.DB) recipe {
	return recipe{
		transact: func(ctx context.Context, write func(outbox.Tx) error) error {
			tx, err := db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			return errors.Join(write(tx), tx.Commit())
		},
		store: func(ctx context.Context, tx *sql.Tx, o Order) error {
			return sqlc.New(db).WithTx(tx).CreateOrder(ctx, sqlc.CreateOrderParams{ID: o.ID, Cents: o.Cents})
		},
	}
}

func TestEveryORM_WritesToAServiceAndJoinsAHandlersTransaction(t *testing.T) {
	t.Parallel()
	db := openPostgres("pgx", "")(t)
	for name, r := range map[string]recipe{
		"sqlc":                          sqlcRecipe(db.DB),
		"gorm":                          gormRecipe(openGorm(t, db, false)),
		"gorm with prepared statements": gormRecipe(openGorm(t, db, true)),
		"ent":                           entRecipe(db.DB),
		"bun":                           bunRecipe(bun.NewDB(db.DB, pgdialect.New())),
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			svc, err := postrider.New(postgres.SQL(db.DB, db.url), postrider.Config{Local: "shop", Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
			testutil.Must(t, err)
			defer svc.Close()
			postrider.On(svc.Local(), "order.placed", func(ctx context.Context, tx *sql.Tx, o Order, _ postrider.Event) error {
				if err := r.store(ctx, tx, o); err != nil || o.ID != 2 {
					return err
				}
				return relay.Permanent(errors.New("this order's row must be rolled back"))
			})
			for id := range int64(3) { // a recipe must also leave the library's own handle usable
				event, err := Order{ID: id + 1, Cents: 999}.placed()
				testutil.Must(t, err)
				testutil.Must(t, r.transact(ctx, func(tx outbox.Tx) error { return svc.WriteTx(ctx, tx, event) }))
				if report, err := svc.Drain(ctx); err != nil || report.Delivered+report.Dead != 1 {
					t.Fatalf("report %+v, error %v", report, err)
				}
			}
			var rows string
			testutil.Must(t, db.QueryRow(`WITH o AS (DELETE FROM orders RETURNING *) SELECT string_agg(id || ':' || cents, ' ' ORDER BY id) FROM o`).Scan(&rows))
			if rows != "1:999 3:999" {
				t.Errorf("orders %q, want 1:999 3:999", rows)
			}
		})
	}
}
