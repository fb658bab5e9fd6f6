package capture

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/db/sql/usertable"
	"github.com/postrider/postrider/outbox"
)

var mysql = sqldialect.For(outbox.MySQL)

var mysqlKind = kind{
	defaultSchema: `SELECT DATABASE()`,
	tables: `
SELECT table_schema, table_name, table_schema, table_name FROM information_schema.tables
WHERE table_type = 'BASE TABLE' AND table_schema NOT IN ('mysql', 'sys', 'performance_schema') ORDER BY 1, 2`,
	triggers: `
SELECT event_object_schema, event_object_table, trigger_name, COALESCE(action_statement, ''), TRUE, trigger_schema, COALESCE(definer, '')
FROM information_schema.triggers WHERE trigger_name LIKE 'postrider_capture_%' ORDER BY 1, 2`,
	seesTriggers: `
SELECT COUNT(*) > 0 FROM (
    SELECT grantee, privilege_type FROM information_schema.user_privileges
    UNION ALL SELECT grantee, privilege_type FROM information_schema.schema_privileges WHERE ? LIKE table_schema
    UNION ALL SELECT grantee, privilege_type FROM information_schema.table_privileges WHERE CONCAT(table_schema, '.', table_name) = ?
) p WHERE privilege_type = 'TRIGGER' AND CAST(REPLACE(grantee, '''', '') AS BINARY) = CAST(CURRENT_USER() AS BINARY)`,
	newest: "SELECT event_id, topic, `key`, coalesce(type, ''), payload, headers, TIMESTAMPDIFF(SECOND, '1970-01-01', created_at) " +
		`FROM {{outbox}} WHERE JSON_CONTAINS_PATH(headers, 'one', '$."` + SourceHeader + `"') AND (` + mysqlUnmapped + `) IS NOT TRUE ORDER BY id DESC LIMIT ?`,
	unmapped: `
SELECT JSON_UNQUOTE(JSON_EXTRACT(headers, '$."` + SourceHeader + `"')), JSON_UNQUOTE(JSON_EXTRACT(headers, '$."` + unmappedHeader + `"')), COUNT(*)
FROM {{outbox}} WHERE ` + mysqlUnmapped + ` GROUP BY 1, 2 ORDER BY 1, 2`,
	misses: `SELECT JSON_UNQUOTE(JSON_EXTRACT(headers, '$."` + SourceHeader + `"')), id FROM {{outbox}} WHERE ` + mysqlUnmapped,
	remedy: correct + `; send the rows that then remain with "postrider capture backfill"`,
	exists: `SELECT COUNT(*) > 0 FROM information_schema.tables WHERE table_schema = ? AND table_name = ?`,
	caughtUp: `
SELECT COALESCE(state, '') LIKE '%has sent all binlog%' FROM information_schema.processlist WHERE user = ? AND command LIKE 'Binlog Dump%'`,
	mayHaveReader: `SELECT @@log_bin + 0`,
	finishColumn:  mysqlColumn,
	body:          mysqlBody,
	writesTo:      mysqlWritesTo,
	complete:      mysqlComplete,
	inherit:       mysqlInherit,
	printed:       mysqlPrinted,
	copyRows:      mysqlCopyRows,
	change:        mysqlChange,
	account:       mysqlAccount,
	installer:     mysqlInstaller,
	definerNeeds:  "grant TRIGGER and SELECT on the table and INSERT on the outbox, to the user itself; on MariaDB, its default role may have all three instead",
	abort:         "UNLOCK TABLES",
	polls:         func(statement string) bool { return strings.HasSuffix(statement, mysqlNoWait) },
	localNames:    true,
	privileges:    "the user needs TRIGGER, SELECT and LOCK TABLES, and with a binary log also SUPER or log_bin_trust_function_creators=1",
	visibility:    " (only a user with SELECT and TRIGGER on a table sees it and its triggers)",
}

var mysqlConstant = regexp.MustCompile(`(?s)^(?:'?b'+([01])'+|'(.*)'|(-?[\d.]+))$`)

var mysqlSpatial = regexp.MustCompile(`geom|point|linestring|polygon`)

// mysqlColumn leaves quotes doubled, as Debezium does.
func mysqlColumn(c *Column, read usertable.Column) {
	if mysqlSpatial.MatchString(c.Type) {
		c.Type = "spatial blob"
	} else if strings.HasSuffix(c.Type, "int") && strings.Contains(read.Type, " unsigned") {
		c.Type += " unsigned"
	}
	c.Labels = strings.ReplaceAll(c.Labels, "'", "''")
	m := mysqlConstant.FindStringSubmatch(read.Default)
	switch {
	case m == nil:
		c.Computed = read.Default != ""
	case !c.Binary() && !strings.HasPrefix(m[2], "0000-00-00"):
		c.Default = new(m[1] + m[2] + m[3])
	}
}

// mysqlLiteral uses no escapes, because they depend on sql_mode and the catalog does not keep them.
func mysqlLiteral(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return r == '\'' || r == '\\' || r < ' ' || r > '~' }) {
		return fmt.Sprintf("CONVERT(UNHEX('%X') USING utf8mb4)", text)
	}
	return "'" + text + "'"
}

// mysqlText returns the expression for the text of a column of the row NEW. A zero date is NULL.
func mysqlText(c *Column) string {
	form := sqldialect.Template("{}")
	switch {
	case c.Binary():
		form = "LOWER(HEX({}))"
	case c.Type == "bit":
		form = "{} + 0"
	case c.Type == "float": // its own text has only six digits
		form = "{} + 0e0"
	case c.Type == "date" || c.Type == "datetime":
		form = "IF(CONCAT({}) LIKE '%-00%', NULL, REPLACE({}, ' ', 'T'))"
	case c.Type == "timestamp": // its own text is in the session's time zone
		form = "IF(CONCAT({}) LIKE '%-00%', NULL, DATE_FORMAT(TIMESTAMPADD(MICROSECOND, UNIX_TIMESTAMP({}) * 1000000, '1970-01-01'), '%Y-%m-%dT%T.%fZ'))"
	}
	return "CONVERT(" + form.Of("NEW."+mysql.Quote(c.Name)) + " USING utf8mb4)"
}

// mysqlNew reads the row NEW.
func mysqlNew(r row) reader {
	if r.payload.Binary() {
		return reader{mysqlText, "NEW." + mysql.Quote(r.payload.Name), binaryContent}
	}
	return reader{mysqlText, mysqlText(r.payload), textContent}
}

const mysqlColumns = "(event_id, topic, `key`, type, payload, content_type, headers)"

// mysqlValues returns the expressions for mysqlColumns.
func mysqlValues(r row, from reader) []string {
	bytes := func(c *Column) string { return "CAST(" + from.text(c) + " AS BINARY)" }
	id, topic, key, eventType := "UUID()", mysqlLiteral(r.fixedTopic), "''", "NULL"
	if r.id != nil {
		id = fmt.Sprintf("IF(LENGTH(%s) = 36 AND %[1]s REGEXP '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$', LOWER(%[1]s), CONVERT(UUID() USING utf8mb4))", from.text(r.id))
	}
	if r.topic != nil {
		topic = fmt.Sprintf("IF(LENGTH(%s) BETWEEN 1 AND 255 AND LOCATE(UNHEX('00'), %[1]s) = 0, %[1]s, '%s')", bytes(r.topic), InvalidTopic)
	}
	if r.key != nil {
		key = fmt.Sprintf("IF(LENGTH(%s) > 1024 OR LOCATE(UNHEX('00'), %[1]s) > 0, SHA2(%[1]s, 256), COALESCE(%[1]s, ''))", bytes(r.key))
	}
	if r.eventType != nil {
		eventType = from.text(r.eventType)
	}
	headers := []string{mysqlLiteral(SourceHeader) + ", " + mysqlLiteral(r.source)}
	for _, c := range r.headers { // without CONCAT, MariaDB would embed a JSON column instead of quoting it
		headers = append(headers, mysqlLiteral(c.Name)+", CONCAT("+from.text(c)+")")
	}
	return []string{
		id, topic, key, "LEFT(" + eventType + ", 16000)", from.payload, from.contentType,
		// Headers beyond max_allowed_packet would be NULL. The outbox refuses the text in their place.
		"COALESCE(JSON_MERGE_PATCH('{}', JSON_OBJECT(" + strings.Join(headers, ",\n        ") + ")), 'headers too large')",
	}
}

func mysqlCopyRows(into, from string, r row, generation, where, order string) string {
	return insertRows(into, mysqlColumns, mysqlValues(r, mysqlNew(r)), from, generation, where, order)
}

func mysqlInsert(into string, r row) string {
	return "INSERT INTO " + into + " " + mysqlColumns + " VALUES (\n    " + strings.Join(mysqlValues(r, mysqlNew(r)), ",\n    ") + ")"
}

func mysqlWritesTo(body, home string, outbox TableName) bool {
	return strings.Contains(body, "INTO "+outbox.quoted(mysql)+" ") || home == outbox.Schema && strings.Contains(body, "INTO "+mysql.Quote(outbox.Name)+" ")
}

// mysqlPrinted keeps the client from ending a compound statement at its first semicolon.
func mysqlPrinted(statement string) string {
	if strings.Contains(statement, ";\n") {
		return "DELIMITER ;;\n" + statement + ";;\nDELIMITER ;"
	}
	return statement + ";"
}

// mysqlNoWait keeps MariaDB from waiting for a lock. A request that waits can deadlock with a
// writer, and the server then always fails the writer. MySQL has no such clause, and skips the comment.
const mysqlNoWait = " /*M! NOWAIT */"

// mysqlChange locks the tables, because each statement commits. It completes the unmapped rows before
// the new trigger can write later events, and creates that trigger before it drops the old one. A run
// that is cut off therefore leaves duplicates, but no gap and no wrong order.
//
// A trigger keeps the sql_mode of its creation. A strict one would fail the insert of a byte that
// the column's character set leaves undefined.
//
// MariaDB keeps the text of CREATE TRIGGER for its dumps. That text names no database, so that a
// dump can be restored under any name.
func mysqlChange(outbox TableName, s step) []string {
	var locks []string
	if len(s.drop)+len(s.create) > 0 {
		locks = []string{s.table.quoted(mysql) + " WRITE"}
	}
	for _, table := range s.written {
		if locks = append(locks, table.quoted(mysql)+" WRITE"); table == outbox {
			locks = append(locks, outbox.quoted(mysql)+" AS "+mysqlMissed+" WRITE")
		}
	}
	statements := append([]string{
		"SET @postrider_sql_mode = @@sql_mode",
		fmt.Sprintf("SET SESSION lock_wait_timeout = %.0f, sql_mode = 'NO_ENGINE_SUBSTITUTION'", lockWait.Seconds()),
		"LOCK TABLES " + strings.Join(locks, ", ") + mysqlNoWait,
	}, s.writes...)
	for _, t := range s.create {
		create := "CREATE"
		if t.definer != "" {
			create += " DEFINER = " + mysqlQuoteAccount(t.definer)
		}
		statements = append(statements, "USE "+mysql.Quote(t.table.Schema),
			create+" TRIGGER "+mysql.Quote(t.name)+" AFTER INSERT ON "+mysql.Quote(t.table.Name)+" FOR EACH ROW\n"+t.body)
	}
	for _, t := range s.drop {
		statements = append(statements, "DROP TRIGGER "+TableName{t.table.Schema, t.name}.quoted(mysql))
	}
	return append(statements, "USE "+mysql.Quote(outbox.Schema), "UNLOCK TABLES", "SET SESSION sql_mode = @postrider_sql_mode")
}
