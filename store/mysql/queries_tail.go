package mysql

import "github.com/postrider/postrider/internal/mysqlserver"

// queryLogSettings describes the server that a connection for tailing has reached.
//
// the expression for the server's identity.
const queryLogSettings = `
SELECT ?, DATABASE();
SHOW GLOBAL VARIABLES WHERE Variable_name IN ('log_bin', 'gtid_mode', 'group_replication_group_name')`

// queryLogEnd returns the file and the offset at which the binary log ends, and the lists of
// binlog-do-db and binlog-ignore-db. It needs REPLICATION CLIENT.
func queryLogEnd(v mysqlserver.Version) string {
	if v.SaysBinaryLog() {
		return `SHOW BINARY LOG STATUS`
	}
	return `SHOW MASTER STATUS`
}

// The statements below need no privilege.
const (
	queryExecutedGTIDs = `SELECT @@global.gtid_executed`
	// queryAwaitGTID returns 0 when the transaction has committed, and 1 after a second.
	//
	// GTID.
	queryAwaitGTID = `SELECT WAIT_FOR_EXECUTED_GTID_SET(?, 1)`
	// queryLastGTID is for MariaDB.
	queryLastGTID = `SELECT @@global.gtid_binlog_pos`
)
