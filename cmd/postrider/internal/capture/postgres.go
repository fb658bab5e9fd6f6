package capture

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/db/sql/usertable"
	"github.com/postrider/postrider/outbox"
)

var postgres = sqldialect.For(outbox.Postgres)

var postgresKind = kind{
	tables: `
SELECT n.nspname, c.relname, rn.nspname, r.relname
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
JOIN pg_class r ON r.oid = coalesce(pg_partition_root(c.oid), c.oid) JOIN pg_namespace rn ON rn.oid = r.relnamespace
WHERE c.relkind IN ('r', 'p') AND n.nspname !~ '^(pg_|information_schema$)' ORDER BY 1, 2`,
	lacksUnicode: `SELECT getdatabaseencoding() NOT IN ('UTF8', 'LATIN1')`,
	// Each partition or chunk has a copy of the trigger, which can be disabled by itself.
	triggers: `
SELECT n.nspname, c.relname, t.tgname, p.prosrc,
       NOT EXISTS (SELECT FROM pg_trigger WHERE tgfoid = t.tgfoid AND tgenabled NOT IN ('O', 'A')),
       (SELECT nspname FROM pg_namespace WHERE oid = p.pronamespace), pg_get_userbyid(p.proowner)
FROM pg_trigger t JOIN pg_proc p ON p.oid = t.tgfoid JOIN pg_class c ON c.oid = t.tgrelid JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE t.tgname ~ '^postrider_capture_' AND t.tgparentid = 0
  AND NOT EXISTS (SELECT FROM pg_inherits JOIN pg_trigger o ON o.tgrelid = inhparent WHERE inhrelid = t.tgrelid AND o.tgfoid = t.tgfoid)
ORDER BY 1, 2`,
	newest: `
SELECT event_id::text, topic, key, coalesce(type, ''), payload, headers::text, extract(epoch FROM created_at)::bigint
FROM {{outbox}} WHERE headers ->> '` + SourceHeader + `' IS NOT NULL AND headers ->> '` + unmappedHeader + `' IS NULL ORDER BY id DESC LIMIT $1`,
	unmapped: `
SELECT headers ->> '` + SourceHeader + `', headers ->> '` + unmappedHeader + `', count(*)
FROM {{outbox}} WHERE ` + postgresUnmapped + ` GROUP BY 1, 2 ORDER BY 1, 2`,
	remedy:   correct,
	exists:   `SELECT EXISTS (SELECT FROM pg_tables WHERE schemaname = $1 AND tablename = $2)`,
	position: `SELECT pg_current_wal_flush_lsn()::text`,
	// An idle connector confirms nothing, but it reports what it has received as write_lsn.
	caughtUp: `
SELECT greatest(s.confirmed_flush_lsn, r.write_lsn) >= $2::text::pg_lsn
FROM pg_replication_slots s JOIN pg_stat_replication r ON r.pid = s.active_pid
WHERE s.slot_name = $1 AND s.database = current_database() AND r.state IS NOT NULL`,
	mayHaveReader: `
SELECT EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database()) OR EXISTS (SELECT FROM pg_publication)`,
	finishColumn: postgresColumn,
	body:         postgresBody,
	writesTo:     postgresWritesTo,
	complete:     postgresComplete,
	printed:      func(statement string) string { return statement + ";" },
	copyRows:     postgresCopyRows,
	change:       postgresChange,
	children:     postgresChildren,
	account:      postgresAccount,
	installer:    postgresInstaller,
	definerNeeds: `run the command as a member of the outbox's owner, or apply what "postrider grants --writer ROLE" prints`,
	abort:        "ROLLBACK",
	polls:        func(string) bool { return false },
	privileges:   "run the command as the owner of the captured tables, with CREATE on the outbox's schema",
}

var postgresConstant = regexp.MustCompile(`^(?:'((?:[^']|'')*)'|\(?(-?[\d.]+|true|false)\)?)(?:::[\w ."]+(?:\([\d,]+\)[\w ]*)?)*$`)

func postgresColumn(c *Column, read usertable.Column) {
	m := postgresConstant.FindStringSubmatch(read.Default)
	switch {
	case m == nil:
		c.Computed = read.Default != "" && !strings.HasPrefix(read.Default, "NULL::")
	case !c.Binary():
		c.Default = new(strings.ReplaceAll(m[1], "''", "'") + m[2])
	}
}

// postgresLiteral does not depend on standard_conforming_strings.
func postgresLiteral(text string) string {
	quoted := "'" + strings.ReplaceAll(text, "'", "''") + "'"
	if strings.Contains(text, `\`) {
		return "E" + strings.ReplaceAll(quoted, `\`, `\\`)
	}
	return quoted
}

// postgresForms have the expressions for the texts of the types that need more than a cast.
// A cast would drop the padding of bpchar, and JSON ignores DateStyle.
var postgresForms = map[string]sqldialect.Template{
	"bytea":       "encode({}, 'hex')",
	"bpchar":      "textin(bpcharout({}))",
	"date":        "(to_jsonb({}) #>> '{ }')",
	"timestamp":   "(to_jsonb({}) #>> '{ }')",
	"timestamptz": "replace((to_jsonb({} AT TIME ZONE 'UTC') #>> '{ }') || 'Z', 'infinityZ', 'infinity')",
}

const postgresCast sqldialect.Template = "{}::text"

// postgresText returns the expression for the text of a column of the row NEW.
func postgresText(c *Column) string {
	return cmp.Or(postgresForms[c.Type], postgresCast).Of("NEW." + postgres.Quote(c.Name))
}

// postgresNew reads the row NEW.
func postgresNew(r row) reader {
	if r.payload.Binary() {
		return reader{postgresText, "NEW." + postgres.Quote(r.payload.Name), binaryContent}
	}
	return reader{postgresText, "convert_to(" + postgresText(r.payload) + ", 'UTF8')", textContent}
}

const postgresColumns = "(event_id, topic, key, type, payload, content_type, headers)"

// postgresValues returns the expressions for postgresColumns.
func postgresValues(r row, from reader) []string {
	id, topic, key, eventType := "gen_random_uuid()", postgresLiteral(r.fixedTopic), "''", "NULL::text"
	if r.id != nil {
		id = fmt.Sprintf(`CASE WHEN translate(%s COLLATE "C", '123456789abcdefABCDEF', '000000000000000000000') = '00000000-0000-0000-0000-000000000000'
            THEN %[1]s::uuid ELSE %s END`, from.text(r.id), id)
	}
	if r.topic != nil {
		topic = fmt.Sprintf("CASE WHEN octet_length(%s) BETWEEN 1 AND 255 THEN %[1]s ELSE '%s' END", from.text(r.topic), InvalidTopic)
	}
	if r.key != nil {
		key = fmt.Sprintf("CASE WHEN octet_length(%s) > 1024 THEN encode(sha256(convert_to(%[1]s, 'UTF8')), 'hex') ELSE coalesce(%[1]s, '') END", from.text(r.key))
	}
	if r.eventType != nil {
		eventType = from.text(r.eventType)
	}
	headers := []string{postgresLiteral(SourceHeader) + ", " + postgresLiteral(r.source)}
	for _, c := range r.headers {
		headers = append(headers, postgresLiteral(c.Name)+", "+from.text(c))
	}
	return []string{
		id, topic, key, eventType, from.payload, from.contentType,
		"jsonb_strip_nulls(jsonb_object(ARRAY[" + strings.Join(headers, ",\n            ") + "]))",
	}
}

func postgresCopyRows(into, from string, r row, generation, where, order string) string {
	return insertRows(into, postgresColumns, postgresValues(r, postgresNew(r)), from, generation, where, order)
}

// postgresWritesTo ignores the schema in the code, which may have been renamed since.
func postgresWritesTo(body, home string, outbox TableName) bool {
	return home == outbox.Schema && strings.Contains(body, "."+postgres.Quote(outbox.Name)+" "+postgresColumns)
}

// postgresDollarQuoted returns a literal that needs no escapes.
func postgresDollarQuoted(tag, text string) string {
	for strings.Contains(text, "$"+tag+"$") {
		tag = "_" + tag
	}
	return "$" + tag + "$" + text + "$" + tag + "$"
}

// postgresLock takes all locks of a table at once, and in their final mode. It waits only while it
// holds none, so it is never part of a deadlock. If a partition is in use, it lets go and tries again.
// A user who may create a trigger but not lock the table leaves the locks to CREATE TRIGGER.
const postgresLock = `
DECLARE
    deadline timestamptz := clock_timestamp() + current_setting('lock_timeout')::interval;
BEGIN
    LOOP
        BEGIN
            LOCK TABLE ONLY %[1]s IN %[2]s MODE;
            LOCK TABLE %[1]s IN %[2]s MODE NOWAIT;
            RETURN;
        EXCEPTION WHEN insufficient_privilege THEN
            RETURN;
        WHEN lock_not_available THEN
            IF clock_timestamp() > deadline THEN RAISE; END IF;
        END;
        PERFORM pg_sleep(0.01);
    END LOOP;
END `

// postgresAllowPartitions lets a table's owner go on adding partitions. The server copies the
// trigger to each new one, and only for a user who may execute the function.
const postgresAllowPartitions = `
DECLARE
    lacking regrole := (SELECT relowner FROM pg_class
        WHERE oid = %[1]s::regclass AND relkind = 'p' AND NOT has_function_privilege(relowner, %[2]s, 'EXECUTE'));
BEGIN
    IF lacking IS NOT NULL THEN
        EXECUTE 'GRANT EXECUTE ON FUNCTION ' || %[2]s || ' TO ' || lacking::text;
    END IF;
END `

// postgresChange makes functions that run as their owner, so the application needs no privilege
// on the outbox. Nobody else may attach them to a table, except the owner of a partitioned one.
func postgresChange(outbox TableName, s step) []string {
	table, mode := s.table.quoted(postgres), "SHARE ROW EXCLUSIVE"
	function := func(t trigger) string { return TableName{outbox.Schema, t.name}.quoted(postgres) }
	statements := []string{"BEGIN", fmt.Sprintf("SET LOCAL lock_timeout = '%s'", lockWait)}
	if len(s.drop) > 0 {
		mode = "ACCESS EXCLUSIVE"
	}
	if len(s.drop)+len(s.create) > 0 {
		statements = append(statements, "DO "+postgresDollarQuoted("postrider", fmt.Sprintf(postgresLock, table, mode)))
	}
	for _, t := range s.drop {
		statements = append(statements, "DROP TRIGGER IF EXISTS "+postgres.Quote(t.name)+" ON "+table)
		drop := "DROP FUNCTION IF EXISTS " + function(t) + "()"
		if len(s.create) > 0 { // another login's function stays, unused, until DROP OWNED
			drop = "DO " + postgresDollarQuoted("postrider", " BEGIN "+drop+"; EXCEPTION WHEN insufficient_privilege THEN NULL; END ")
		}
		if !t.shared {
			statements = append(statements, drop)
		}
	}
	for _, t := range s.create {
		statements = append(statements,
			"CREATE OR REPLACE FUNCTION "+function(t)+"() RETURNS trigger LANGUAGE plpgsql\n"+
				"    SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET extra_float_digits = 1 AS "+postgresDollarQuoted("postrider", t.body),
			"REVOKE ALL ON FUNCTION "+function(t)+"() FROM PUBLIC",
			"CREATE TRIGGER "+postgres.Quote(t.name)+" AFTER INSERT ON "+table+"\n    FOR EACH ROW EXECUTE FUNCTION "+function(t)+"("+postgresArguments(s.row)+")")
		if t.definer != "" {
			statements = append(statements, "ALTER FUNCTION "+function(t)+"() OWNER TO "+postgres.Quote(t.definer))
		}
		allow := fmt.Sprintf(postgresAllowPartitions, postgresLiteral(table), postgresLiteral(function(t)+"()"))
		statements = append(statements, "DO "+postgresDollarQuoted("postrider", allow))
	}
	return append(append(statements, s.writes...), "COMMIT")
}
