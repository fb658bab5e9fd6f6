package migrate

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"io"

	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/outbox"
)

// Removing the triggers is no numbered migration: the catalog says whether it was done. Their
// functions stay, so later migrations apply to an outbox with or without them.

// triggerSwitch removes and restores the triggers of one outbox.
type triggerSwitch struct {
	db      *sql.DB
	names   outbox.Names
	options outbox.MigrationOptions
	want    dbapi.Triggers
}

// WithTriggers makes Up remove or restore the triggers, and Status list that step.
func (m *Migrator) WithTriggers(t dbapi.Triggers) *Migrator {
	m.triggers.want = t
	return m
}

// firePending lets a tool run these steps in a transaction that has written an event.
const firePending = `    BEGIN
        SET CONSTRAINTS {{outbox_commit_order}} IMMEDIATE;
    EXCEPTION WHEN undefined_object THEN
        NULL;
    END;
`

const removeTriggers = `DO $postrider$ BEGIN
    SET LOCAL lock_timeout = '3s';
` + firePending + `    DROP TRIGGER IF EXISTS {{name:outbox_check}} ON {{outbox}};
    DROP TRIGGER IF EXISTS {{name:outbox_bell}} ON {{outbox}};
    DROP TRIGGER IF EXISTS {{name:outbox_commit_order}} ON {{outbox}};
END $postrider$`

// restoreTriggers takes the conditions for the order trigger and for the doorbell.
const restoreTriggers = `DO $postrider$
DECLARE
    orders  boolean := %t;
    rings   boolean := %s;
    invalid bigint;
BEGIN
    SET LOCAL lock_timeout = '3s';
` + firePending + `    CREATE OR REPLACE TRIGGER {{name:outbox_check}} BEFORE INSERT ON {{outbox}}
        FOR EACH ROW EXECUTE FUNCTION {{check}}();
    DROP TRIGGER IF EXISTS {{name:outbox_commit_order}} ON {{outbox}};
    DROP TRIGGER IF EXISTS {{name:outbox_bell}} ON {{outbox}};
    IF orders AND rings THEN
        CREATE CONSTRAINT TRIGGER {{name:outbox_commit_order}} AFTER INSERT ON {{outbox}}
            DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION {{outbox_commit_order}}('ring');
    ELSIF orders THEN
        CREATE CONSTRAINT TRIGGER {{name:outbox_commit_order}} AFTER INSERT ON {{outbox}}
            DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION {{outbox_commit_order}}();
    ELSIF rings THEN
        CREATE TRIGGER {{name:outbox_bell}} AFTER INSERT ON {{outbox}}
            FOR EACH STATEMENT EXECUTE FUNCTION {{ring}}();
    END IF;
    -- Relays insert scheduled rows again when they fall due. A refused row would stop the others.
    SELECT id INTO invalid FROM {{outbox}} WHERE held IS NULL AND available_at > queued_at
        AND (octet_length(topic) NOT BETWEEN 1 AND 255 OR octet_length(key) > 1024 OR jsonb_typeof(headers) <> 'object');
    IF FOUND THEN
        RAISE EXCEPTION 'scheduled event %% has an invalid topic, key or headers: ` + advice.InvalidScheduledEvent + `', invalid, invalid;
    END IF;
END $postrider$`

// wantsDoorbell is the condition under which the first migration creates the doorbell's trigger.
var wantsDoorbell = map[outbox.Doorbell]string{
	outbox.DoorbellAuto: "current_setting('max_prepared_transactions')::int = 0",
	outbox.DoorbellOn:   "true",
	outbox.DoorbellOff:  "false",
}

func doorbellCondition(o outbox.MigrationOptions) string {
	return wantsDoorbell[cmp.Or(o.Doorbell, outbox.DoorbellAuto)]
}

func triggersSQL(t dbapi.Triggers, names outbox.Names, o outbox.MigrationOptions) string {
	if t == dbapi.RemoveTriggers {
		return names.Expand(outbox.Postgres, removeTriggers)
	}
	return names.Expand(outbox.Postgres, fmt.Sprintf(restoreTriggers, schema.OrdersCommits(names), doorbellCondition(o)))
}

// selectTriggers tells whether the table $2 of schema $1 exists, and whether its check, its doorbell and its
// order trigger fire. $3 is the prefix. It takes the condition for the doorbell, and returns its value.
var selectTriggers = `
SELECT count(*) > 0, count(*) FILTER (WHERE t.tgname = $3::text || '_check') > 0, count(*) FILTER (WHERE ` + schema.Rings("$3") + `) > 0,
	count(*) FILTER (WHERE t.tgname = $3::text || '_commit_order') > 0, %s
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
	LEFT JOIN pg_catalog.pg_trigger t ON t.tgrelid = c.oid AND t.tgenabled IN ('O', 'A')
WHERE n.nspname = $1 AND c.relname = $2`

// state describes the restoration of the triggers if that was asked for, or else their removal.
func (s triggerSwitch) state(ctx context.Context) (dbapi.Migration, error) {
	var table, check, bell, order, wantsBell bool
	err := s.db.QueryRowContext(ctx, fmt.Sprintf(selectTriggers, doorbellCondition(s.options)),
		s.names.Schema, s.names.Table, s.names.Prefix).Scan(&table, &check, &bell, &order, &wantsBell)
	if s.want == dbapi.RestoreTriggers {
		return dbapi.Migration{Name: "triggers", Applied: check && (bell || !wantsBell) && (order || !schema.OrdersCommits(s.names))}, err
	}
	return dbapi.Migration{Name: "no-triggers", Applied: table && !check && !bell && !order}, err
}

// apply adds to ran what it did. It looks first, because the change blocks writers.
func (s triggerSwitch) apply(ctx context.Context, ran []string) ([]string, error) {
	state, err := s.state(ctx)
	if err != nil || state.Applied {
		return ran, err
	}
	if _, err := s.db.ExecContext(ctx, triggersSQL(s.want, s.names, s.options)); err != nil {
		return ran, fmt.Errorf("migration %s: %w", state.Name, err)
	}
	return append(ran, state.Name), nil
}

// PrintTriggers writes the migration that removes or restores the triggers, if t asks for one.
// It follows the output of [outbox.Print], which has validated the other arguments.
func PrintTriggers(w io.Writer, f outbox.Format, t dbapi.Triggers, names outbox.Names, o outbox.MigrationOptions) error {
	if t == dbapi.KeepTriggers {
		return nil
	}
	file, body := "triggers.sql", triggersSQL(t, names, o)+";\n"
	if f == outbox.FormatFlyway {
		file = "R__" + file
	}
	if f == outbox.FormatGoose {
		body = "-- +goose Up\n-- +goose StatementBegin\n" + body + "-- +goose StatementEnd\n"
	}
	_, err := fmt.Fprintf(w, "\n-- file: %s\n-- This migration has no number of its own: run it at any time after those of the tables.\n%s", file, body)
	return err
}
