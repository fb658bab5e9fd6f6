package sqlinbox

import (
	"database/sql"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/postrider/postrider/broker/internal/errclass"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// TestErrorCodes_Postgres goes through every class of errors in PostgreSQL's
// errcodes.txt, and the codes that differ from their class.
func TestErrorCodes_Postgres(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		states string
		// The server reports the error itself, or the function RAISEs it.
		server, raised errclass.Class
	}{
		{`09000 0A000 0F000 0Z000 20000 21000 22000 22003 22012 22P02 23000 23502 23503 23505 23514 24000 27000 34000
			38000 39000 44000 54000 54001 P0001 P0002 P0003 P0004 U0001`, errclass.Rejected, errclass.Rejected},
		{`08000 08006 25006 28000 28P01 3D000 3F000 42000 42501 42703 42883 42P01 53000 53100 53200 53300 53400
			57000 57P01 57P03 58000 58030`, errclass.Unavailable, errclass.Unavailable},
		{"40000 40001 40003 40P01 55P03 57014 XX000 XX001", errclass.Unknown, errclass.Unknown},
		{"0B000 0L000 0P000 2200H 25000 25001 25P02 2B000 2D000 2F005 3B000 55000 55006 F0000 HV000 HV00N", errclass.Unavailable, errclass.Rejected},
		{"03000 25P03 25P04 26000 72000", errclass.Unknown, errclass.Rejected},
	} {
		for state := range strings.FieldsSeq(c.states) {
			for routine, want := range map[string]errclass.Class{"ExecInsert": c.server, "exec_stmt_raise": c.raised} {
				err := &pgconn.PgError{Code: state, Routine: routine, Where: "PL/pgSQL function apply_event"}
				if got := errclass.Of(new(postgres).classify(err)); got != want {
					t.Errorf("SQLSTATE %s from %s: %s, want %s", state, routine, got, want)
				}
			}
		}
	}
}

// TestErrorCodes_MySQL has the errors of MySQL and MariaDB that an INSERT or a stored
// function commonly meets. A number that is not listed never counts against an event,
// unless its SQLSTATE is about data.
func TestErrorCodes_MySQL(t *testing.T) {
	t.Parallel()
	for want, states := range map[errclass.Class]map[uint16]string{
		errclass.Rejected: {
			1048: "23000", 1062: "23000", 1451: "23000", 1452: "23000", 3819: "HY000", 4025: "23000", // constraints
			1264: "22003", 1265: "01000", 1292: "22007", 1364: "HY000", 1365: "22012", 1366: "HY000", 1406: "22001", 3140: "22032", // values
			1172: "42000", 1242: "21000", 1329: "02000", 1339: "20000", 1644: "45000", // rows found, CASE, SIGNAL
		},
		errclass.Unavailable: {
			1021: "HY000", 1037: "HY001", 1040: "08004", 1041: "HY000", 1114: "HY000", 1203: "42000", 1226: "42000", // resources
			1047: "08S01", 1053: "08S01", 1290: "HY000", 1792: "25006", 1836: "HY000", // not ready, stopping, read-only
			1044: "42000", 1142: "42000", 1143: "42000", 1370: "42000", // privileges
			1054: "42S22", 1064: "42000", 1146: "42S02", 1305: "42000", 1318: "42000", // names and syntax
			1052: "23000", 1136: "21S01", 1222: "21000", 1241: "21000", // ambiguous column, wrong number of columns
			1321: "2F005", 1336: "0A000", 1415: "0A000", 1418: "HY000", 1422: "HY000", 1442: "HY000", 1449: "HY000", // not allowed in a function
		},
		errclass.Unknown: {
			1030: "HY000", 1105: "HY000", 1180: "HY000", 1197: "HY000", 1205: "HY000", 1206: "HY000", 1213: "40001",
			1317: "70100", 1467: "HY000", 1927: "70100", 1969: "70100", 3024: "HY000", 3101: "40000",
		},
	} {
		for number, state := range states {
			err := &mysql.MySQLError{Number: number, SQLState: [5]byte([]byte(state))}
			if got := errclass.Of(new(mysqlServer).classify(err)); got != want {
				t.Errorf("error %d (%s): %s, want %s", number, state, got, want)
			}
		}
	}
}

// TestErrorCodes_SQLite goes through every primary result code of SQLite.
func TestErrorCodes_SQLite(t *testing.T) {
	t.Parallel()
	exceptions := map[int]errclass.Class{
		sqlite3.SQLITE_ERROR:      errclass.Rejected,
		sqlite3.SQLITE_CONSTRAINT: errclass.Rejected,
		sqlite3.SQLITE_MISMATCH:   errclass.Rejected,
		sqlite3.SQLITE_TOOBIG:     errclass.Rejected,
		sqlite3.SQLITE_ABORT:      errclass.Unknown,
		sqlite3.SQLITE_BUSY:       errclass.Unknown,
		sqlite3.SQLITE_LOCKED:     errclass.Unknown,
		sqlite3.SQLITE_INTERRUPT:  errclass.Unknown,
		sqlite3.SQLITE_SCHEMA:     errclass.Unknown,
	}
	for code := sqlite3.SQLITE_ERROR; code <= sqlite3.SQLITE_WARNING; code++ {
		want, listed := exceptions[code]
		if !listed {
			want = errclass.Unavailable
		}
		for _, extended := range []int{code, code | 1<<8} {
			if got := errclass.Of(classifySQLite(extended, errors.New("malformed JSON"))); got != want {
				t.Errorf("result code %d: %s, want %s", extended, got, want)
			}
		}
	}
}

// TestErrorCodes_SQLiteSchema: a mistake in the schema has the general code
// SQLITE_ERROR, and fails every event.
func TestErrorCodes_SQLiteSchema(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]errclass.Class{
		"INSERT INTO missing VALUES (1)":         errclass.Unavailable,
		"INSERT INTO pair (c) VALUES (1)":        errclass.Unavailable,
		"INSERT INTO pair VALUES (1)":            errclass.Unavailable,
		"INSERT INTO pair (a) VALUES (1, 2)":     errclass.Unavailable,
		"SELECT a FROM pair, pair AS other":      errclass.Unavailable,
		"INSERT INTO child VALUES (1)":           errclass.Unavailable,
		"SELECT length(1, 2)":                    errclass.Unavailable,
		"SELECT json(NEW.payload)":               errclass.Rejected,
		"SELECT RAISE(ABORT, 'no such account')": errclass.Rejected,
	} {
		db, err := sql.Open("sqlite", ":memory:")
		testutil.Must(t, err)
		db.SetMaxOpenConns(1)
		_, err = db.ExecContext(t.Context(), `PRAGMA foreign_keys = ON;
			CREATE TABLE pair (a, b);
			CREATE TABLE child (a REFERENCES pair (a));
			CREATE TABLE events (payload);
			CREATE TRIGGER apply AFTER INSERT ON events BEGIN `+body+"; END")
		testutil.Must(t, err)
		_, err = db.ExecContext(t.Context(), "INSERT INTO events VALUES ('{')")
		if got := errclass.Of(new(sqliteFile).classify(err)); got != want {
			t.Errorf("%s: %v is %s, want %s", body, err, got, want)
		}
		_ = db.Close()
	}
}

func TestClassify_WhatTheEventMayHaveCaused(t *testing.T) {
	t.Parallel()
	pg := func(code, where string) error {
		return (&postgres{}).classify(&pgconn.PgError{Code: code, Where: where})
	}
	my := func(number uint16, state string) error {
		return (&mysqlServer{}).classify(&mysql.MySQLError{Number: number, SQLState: [5]byte([]byte(state))})
	}
	ambiguous := reflect.TypeOf(relay.Ambiguous(errors.New("any")))
	for want, errs := range map[bool][]error{
		true:  {pg("XX000", "function"), my(1411, "HY000")},
		false: {pg("XX000", ""), pg("XX001", "function"), pg("55P03", "function"), my(1205, "HY000"), my(1213, "40001")},
	} {
		for _, err := range errs {
			if got := reflect.TypeOf(err) == ambiguous; got != want {
				t.Errorf("%v: ambiguous is %v", err, got)
			}
		}
	}
}

// TestClassify_Wraparound: a server that has run out of transaction ids says so in
// the code of a row that is too large.
func TestClassify_Wraparound(t *testing.T) {
	t.Parallel()
	err := &pgconn.PgError{Code: "54000", Message: "database is not accepting commands that assign new transaction IDs to avoid wraparound data loss in database \"bank\""}
	if got := (&postgres{}).classify(err); !relay.IsUnavailable(got) || relay.HintOf(got) == "" {
		t.Errorf("%v, want unavailable with a hint", got)
	}
	err.Where = "PL/pgSQL function apply_event(text,text,text,bytea,jsonb,text) line 4 at SQL statement"
	if got := (&postgres{}).classify(err); !relay.IsRejected(got) {
		t.Errorf("%v from the function, want it rejected", got)
	}
}
