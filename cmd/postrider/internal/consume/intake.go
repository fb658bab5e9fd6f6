package consume

import (
	"context"
	"io"
	"log/slog"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/dbapi"
	"github.com/postrider/postrider/internal/inboxdb"
	"github.com/postrider/postrider/relay"
)

// intakeConcurrency is the number of open transactions. A server flushes their commits together.
const intakeConcurrency = 32

// NewTable returns the table of a database that is a [dbapi.Intake]. Closing it closes conn.
func NewTable(intake dbapi.Intake, conn io.Closer) Table { return intakeTable{intake, conn} }

type intakeTable struct {
	dbapi.Intake
	io.Closer
}

func (t intakeTable) Configure(cfg *consumer.Config, maxPayload int) {
	log := cfg.Logger
	cfg.Concurrency = intakeConcurrency
	cfg.Handler = consumer.Handler(inboxdb.NewHandler(func(c inboxdb.Config) (inboxdb.DB[consumer.Event], error) {
		db, err := t.OpenIntake(c)
		return &intakeDB{DB: db, maxPayload: maxPayload, maxStored: t.MaxPayload(), log: log}, err
	}))
}

// intakeDB turns each event into its rows.
type intakeDB struct {
	inboxdb.DB[[]Row]
	maxPayload, maxStored int
	log                   *slog.Logger
}

func (db *intakeDB) Begin(ctx context.Context) (inboxdb.Tx[consumer.Event], error) {
	tx, err := db.DB.Begin(ctx)
	return intakeTx{tx, db}, err
}

type intakeTx struct {
	inboxdb.Tx[[]Row]
	db *intakeDB
}

func (tx intakeTx) Apply(ctx context.Context, e consumer.Event) error {
	rows := Rows(e, tx.db.maxPayload, tx.db.maxStored)
	if err := tx.Tx.Apply(ctx, rows); err != nil {
		if tx.db.Classify(err) == inboxdb.Refused && !relay.IsRejected(err) {
			return relay.Unavailable(err) // a missing table or privilege is not the event's fault
		}
		return err
	}
	for _, row := range rows {
		if row.Cause != "" {
			tx.db.log.Error("dead letter", "event", row.ID, "class", "permanent", "error", row.Cause)
		}
	}
	return nil
}
