package outbox

import "strings"

// A framework's rollback runs the Down sections without asking, so the section that drops the events
// begins with a check. Released migrations never change, so the check is added here. The Python
// library has the same check.

// needsCheck reports whether a migration's Down section drops the events, or the inbox just before
// them. goose does not tell a section how far the run goes, and a refusal at the last step would
// come after the inbox was gone.
func needsCheck(file string, o MigrationOptions) bool {
	if o.DropEvents || o.InboxOnly {
		return false
	}
	return strings.HasPrefix(file, "00001_") || strings.HasPrefix(file, "00002_")
}

const eventsWait = "postrider: events or dead letters would be lost. Deliver them first. A test can set drop_events."

// keepEvents has the statements that fail while the outbox or the dead letters have a row. Only
// PostgreSQL can raise an error outside a procedure or a trigger, so the others make one that quotes the text.
var keepEvents = map[Dialect]string{
	Postgres: `-- +goose StatementBegin
DO $postrider$ BEGIN
    PERFORM set_config('lock_timeout', '3s', true);
    LOCK TABLE {{outbox}}, {{dead}} IN SHARE MODE;
    IF EXISTS (SELECT FROM {{outbox}}) OR EXISTS (SELECT FROM {{dead}}) THEN
        RAISE '` + eventsWait + `';
    END IF;
END $postrider$;
-- +goose StatementEnd
`,
	MySQL: `SET @postrider_mode = IF(EXISTS (SELECT 1 FROM {{outbox}}) OR EXISTS (SELECT 1 FROM {{dead}}),
    '` + eventsWait + `', @@session.sql_mode);
SET SESSION sql_mode = @postrider_mode;
`,
	SQLite: `CREATE TEMP TABLE IF NOT EXISTS postrider_waiting (
    n INTEGER CONSTRAINT "` + eventsWait + `" CHECK (n = 0));
INSERT INTO postrider_waiting SELECT EXISTS (SELECT 1 FROM {{outbox}}) OR EXISTS (SELECT 1 FROM {{dead}});
DROP TABLE postrider_waiting;
`,
}
