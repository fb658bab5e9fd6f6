package mysql

// queryServer asks what is connected to. No table of ours is touched.
const queryServer = `
SELECT VERSION();
SHOW GLOBAL VARIABLES WHERE Variable_name IN ('log_bin', 'binlog_format', 'read_only', 'auto_increment_increment', 'innodb_flush_log_at_trx_commit', 'sync_binlog')`

// queryVersion is the version of our tables, and the number of lanes.
const queryVersion = `
SELECT COALESCE(MAX(version), 0), (SELECT COUNT(*) FROM {{lane}}) FROM {{version}}`

// queryColumns describes the outbox, as far as the user has any right on it.
//
// database or NULL, table.
const queryColumns = `
SELECT COLUMN_NAME FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = COALESCE(?, DATABASE()) AND TABLE_NAME = ?`

// The statements below change nothing and find nothing; the server checks the rights
// all the same.
//
// table, a column of it.
var probes = map[string]string{
	"SELECT": `SELECT 1 FROM %[1]s WHERE FALSE`,
	"INSERT": `INSERT INTO %[1]s (%[2]s) SELECT 0 FROM DUAL WHERE FALSE`,
	"UPDATE": `UPDATE %[1]s SET %[2]s = %[2]s WHERE FALSE`,
	"DELETE": `DELETE FROM %[1]s WHERE FALSE`,
}
