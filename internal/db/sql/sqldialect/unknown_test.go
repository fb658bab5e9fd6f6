package sqldialect_test

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/internal/operate/sqldoctor"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted"
)

func second[T any](_ T, err error) error { return err }

// No entry point has a database here, so one that sent a statement would panic.
func TestEntryPoints_RefuseAnUnknownDialect(t *testing.T) {
	ctx, db := t.Context(), (*sql.DB)(nil)
	for _, d := range []outbox.Dialect{"", "oracle"} {
		backend := sqlops.New(db, d, outbox.Names{})
		operated, inspected := operate.New(backend, false), inspect.Outbox{Backend: backend}
		client := struct{ consumer.Client }{}
		for name, err := range map[string]error{
			"operate.Now":        second(operated.Now(ctx)),
			"operate.Pause":      second(operated.Pause(ctx, operate.Target{Kind: "topic", Name: "a"}, operate.Actor{Name: "test"})),
			"operate.Deliveries": second(operated.Deliveries(ctx, time.Now(), time.Now(), 1)),
			"inspect.Find":       second(inspected.Find(ctx, "1")),
			"inspect.Health":     second(inspected.Health(ctx)),
			"schema.Up":          second(schema.Up(ctx, d, outbox.Names{}, outbox.MigrationOptions{}, nil)),
			"doctor.Examine":     errors.New(doctor.Examine(ctx, doctor.Database{Checker: sqldoctor.Server{Dialect: d}}).Findings[0].Problem),
			"consumer.New":       second(consumer.New(consumer.Config{Name: "a", Client: client, Dialect: d, Handler: consumer.SQL(db, nil)})),
			"adopted.New":        second(adopted.New(adopted.Config{Dialect: d})),
			"adopted.Check":      second(adopted.Check(ctx, adopted.Config{Dialect: d})),
			"adopted.Grant":      second(adopted.Grant(d, "", "events", adopted.Mapping{}, false, "relay")),
		} {
			if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("%q", d)) {
				t.Errorf("%s with dialect %q: %v", name, d, err)
			}
		}
	}
}
