// Package mysqlserver connects to a MySQL or MariaDB server, and interprets its version and its
// error messages.
package mysqlserver

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
)

// Version is a server's product and release number.
type Version struct {
	MariaDB bool
	Number  [3]int
}

// ParseVersion reads what VERSION() returns, such as "8.4.2", "10.11.6-MariaDB-log" or
// "5.5.5-10.6.12-MariaDB". A part that is no number counts as 0.
func ParseVersion(text string) Version {
	v := Version{MariaDB: strings.Contains(text, "MariaDB")}
	if v.MariaDB {
		text = strings.TrimPrefix(text, "5.5.5-") // for old replicas
	}
	text, _, _ = strings.Cut(text, "-")
	for i, part := range strings.SplitN(text, ".", 3) {
		v.Number[i], _ = strconv.Atoi(part)
	}
	return v
}

// Product returns "MySQL" or "MariaDB".
func (v Version) Product() string {
	if v.MariaDB {
		return "MariaDB"
	}
	return "MySQL"
}

// String returns the product and the number, such as "MySQL 8.4.2".
func (v Version) String() string {
	return fmt.Sprintf("%s %d.%d.%d", v.Product(), v.Number[0], v.Number[1], v.Number[2])
}

func (v Version) before(number [3]int) bool { return slices.Compare(v.Number[:], number[:]) < 0 }

// Check returns an error if the server is too old for Postrider.
func (v Version) Check() error {
	oldest, why := [3]int{8, 0, 16}, "it has no SKIP LOCKED, or does not enforce CHECK constraints"
	if v.MariaDB {
		oldest, why = [3]int{10, 6, 0}, "it has no SKIP LOCKED"
	}
	if !v.before(oldest) {
		return nil
	}
	return errclass.Hint(fmt.Errorf("%s: older than %d.%d.%d: %s", v, oldest[0], oldest[1], oldest[2], why), "upgrade the database server")
}

// Explain puts the server's age in front of err if the server is too old for Postrider. An old
// server refuses our statements with errors that do not say why.
func Explain(ctx context.Context, db *sql.DB, err error) error {
	var version string
	if err == nil || db.QueryRowContext(ctx, "SELECT VERSION()").Scan(&version) != nil {
		return err
	}
	if tooOld := ParseVersion(version).Check(); tooOld != nil {
		return fmt.Errorf("%w (%w)", tooOld, err)
	}
	return err
}

// RefusesAlter reports whether a session with this sql_mode cannot alter a table that has a
// DATETIME NOT NULL column with an expression as its default, as Postrider's tables have.
// MySQL before 8.0.24 takes such a default for a zero date.
func (v Version) RefusesAlter(sqlMode string) bool {
	return !v.MariaDB && v.before([3]int{8, 0, 24}) && slices.Contains(strings.Split(sqlMode, ","), "NO_ZERO_DATE")
}

// SaysBinaryLog reports whether the server's statements say BINARY LOG where older ones say
// MASTER. MySQL has the new words from 8.2 on, and lacks the old ones from 8.4 on.
func (v Version) SaysBinaryLog() bool { return !v.MariaDB && !v.before([3]int{8, 2, 0}) }

// Kind returns the kind of a server's error by its number alone, because a trigger can signal any SQLSTATE.
func Kind(err error) sqlcode.Kind {
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return sqlcode.MySQL(e.Number, "")
	}
	return sqlcode.None
}

// namesOnly lists errors whose quoted parts are names of tables, columns, indexes,
// constraints, functions, users or variables.
var namesOnly = map[uint16]bool{
	1048: true, 1054: true, 1067: true, 1146: true, 1176: true, 1193: true, 1226: true, 1264: true,
	1265: true, 1305: true, 1364: true, 1406: true, 1442: true, 1449: true, 3105: true, 3819: true,
}

// Message returns the server's text for an error, without the values that it may quote. A
// value can be a part of a payload, and can contain quotes itself, so everything from the
// first quote to the last one is left out. The text of a SIGNAL is arbitrary, and is left out
// whole.
func Message(e *mysql.MySQLError) string {
	const quotes = "'\"`"
	first, last := strings.IndexAny(e.Message, quotes), strings.LastIndexAny(e.Message, quotes)
	switch class := string(e.SQLState[:2]); {
	case class == "45" || e.Number >= 1642 && e.Number <= 1644:
		return "raised by a trigger or a stored function"
	case first < 0 || namesOnly[e.Number]:
		return e.Message
	case first == last || len(e.Message) >= longestMessage:
		return e.Message[:first] + "…"
	}
	return e.Message[:first] + "…" + e.Message[last+1:]
}

// longestMessage is a little below the length at which the server cuts a message. A message
// that long may end inside a value.
const longestMessage = 500
