//go:build unix

package testenv

import (
	"maps"
	"slices"
	"testing"
)

// This file lists server settings that are legal but far from the defaults. Postrider must
// work under all of them at once.

var unusualPostgres = map[string]string{
	// Transactions.
	"default_transaction_isolation":       "serializable",
	"default_transaction_deferrable":      "on",
	"synchronous_commit":                  "off",
	"statement_timeout":                   "5min",
	"lock_timeout":                        "4min",
	"idle_in_transaction_session_timeout": "5min",
	"idle_session_timeout":                "10min",
	// How statements are read.
	"search_path":           "",
	"array_nulls":           "off",
	"backslash_quote":       "off",
	"transform_null_equals": "on",
	"check_function_bodies": "off",
	"row_security":          "off",
	// How values are written.
	"bytea_output":          "escape",
	"datestyle":             "SQL, DMY",
	"intervalstyle":         "sql_standard",
	"timezone":              "Pacific/Chatham",
	"extra_float_digits":    "-3",
	"quote_all_identifiers": "on",
	// Planning and storage.
	"work_mem":        "64kB",
	"plan_cache_mode": "force_generic_plan",
	"enable_hashjoin": "off",
	"wal_level":       "minimal",
	"max_wal_senders": "0",

	"max_replication_slots": "0",
	"max_connections":       "300",
}

// StartUnusualPostgres starts a private server with unusual settings.
func StartUnusualPostgres(t testing.TB) *PG {
	t.Helper()
	return StartPostgres(t, PGConfig{Settings: maps.Clone(unusualPostgres)})
}

const unusualModes = "ANSI,NO_BACKSLASH_ESCAPES,PAD_CHAR_TO_FULL_LENGTH,NO_UNSIGNED_SUBTRACTION,HIGH_NOT_PRECEDENCE,NO_AUTO_VALUE_ON_ZERO,NO_ZERO_DATE"

// unusualMySQLFamily holds for MySQL and MariaDB.
var unusualMySQLFamily = []string{
	// Transactions.
	"autocommit = 0", "completion_type = 'CHAIN'",
	// Guards for interactive use.
	"sql_safe_updates = 1", "sql_select_limit = 1", "max_join_size = 1", "sql_auto_is_null = 1",
	// How statements are read and values are written.
	"sql_mode = '" + unusualModes + "'", "time_zone = '+13:00'", "lc_time_names = 'de_DE'",
	"character_set_server = 'latin1'", "div_precision_increment = 0", "group_concat_max_len = 4", "max_sort_length = 64",
	// Storage and replication.
	"default_storage_engine = 'MyISAM'", "innodb_default_row_format = 'compact'",
	"auto_increment_increment = 3", "auto_increment_offset = 2", "binlog_row_image = 'MINIMAL'",
}

// StartUnusualMariaDB starts a private server with unusual settings. They apply to the test's
// own connections too; [MySQLServer.Exec] sets what it needs.
func StartUnusualMariaDB(t testing.TB) *MySQLServer {
	t.Helper()
	s := StartMariaDB(t, MySQLConfig{})
	s.setGlobals(t, "tx_isolation = 'SERIALIZABLE'", "innodb_snapshot_isolation = ON", "max_recursive_iterations = 100")
	return s
}

// StartUnusualMySQL is [StartUnusualMariaDB] for MySQL.
func StartUnusualMySQL(t testing.TB) *MySQLServer {
	t.Helper()
	s := StartMySQL(t, MySQLConfig{Options: []string{"--gtid-mode=ON", "--enforce-gtid-consistency=ON"}})
	s.setGlobals(t, "transaction_isolation = 'READ-UNCOMMITTED'", "sql_require_primary_key = ON", "cte_max_recursion_depth = 100")
	return s
}

func (s *MySQLServer) setGlobals(t testing.TB, own ...string) {
	t.Helper()
	for _, setting := range slices.Concat(unusualMySQLFamily, own) {
		s.Exec(t, "SET GLOBAL "+setting)
	}
}
