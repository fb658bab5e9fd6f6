package mysqlurl

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"
)

// QuerySettings lists the session's settings of transaction isolation and its sql_mode, as names and values.
// Which of the variables exist depends on the product and its version.
const QuerySettings = `SHOW SESSION VARIABLES WHERE Variable_name IN ('transaction_isolation', 'tx_isolation', 'innodb_snapshot_isolation', 'sql_mode')`

// corrections replace the values of QuerySettings that Postrider cannot work with.
var corrections = map[string]string{
	// A relay would publish events whose transaction is then rolled back.
	"READ-UNCOMMITTED": "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
	// Reads would lock rows and make the application wait.
	"SERIALIZABLE": "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
	// MariaDB's default from 11.6.2. A statement that waited for a row lock would fail if the
	// row has changed. Postrider's statements expect to continue with the new row.
	"ON": "SET SESSION innodb_snapshot_isolation = OFF",
}

// correctMode returns the statement that makes a sql_mode safe, or "" if it is. The other modes
// stay, because the SQL in a configuration may be written for them.
func correctMode(mode string) string {
	modes := strings.FieldsFunc(mode, func(r rune) bool { return r == ',' })
	// An empty payload would be stored as NULL and sent as a tombstone.
	safe := slices.DeleteFunc(slices.Clone(modes), func(m string) bool { return m == "EMPTY_STRING_IS_NULL" })
	// A migration could silently create tables without transactions.
	if !slices.Contains(safe, "NO_ENGINE_SUBSTITUTION") {
		safe = append(safe, "NO_ENGINE_SUBSTITUTION")
	}
	if slices.Equal(safe, modes) {
		return ""
	}
	return "SET SESSION sql_mode = '" + strings.Join(safe, ",") + "'"
}

// NewConnector is the driver's NewConnector, but its sessions have an isolation and a sql_mode
// that Postrider can work with. [Session] cannot set them, because the statements depend on
// the server's product and on its values.
func NewConnector(cfg *mysql.Config) (driver.Connector, error) {
	inner, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, err
	}
	return correcting{inner}, nil
}

type correcting struct{ driver.Connector }

func (c correcting) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	if err := correct(ctx, conn); err != nil {
		conn.Close() //nolint:errcheck // it was never used
		return nil, fmt.Errorf("correct the session's settings: %w", err)
	}
	return conn, nil
}

func correct(ctx context.Context, conn driver.Conn) error {
	rows, err := conn.(driver.QueryerContext).QueryContext(ctx, QuerySettings, nil)
	if err != nil {
		return err
	}
	needed := map[string]bool{}
	row := make([]driver.Value, 2)
	for err = rows.Next(row); err == nil; err = rows.Next(row) {
		value := fmt.Sprintf("%s", row[1])
		statement := corrections[value]
		if fmt.Sprintf("%s", row[0]) == "sql_mode" {
			statement = correctMode(value)
		}
		if statement != "" {
			needed[statement] = true
		}
	}
	if closing := rows.Close(); !errors.Is(err, io.EOF) || closing != nil {
		return errors.Join(err, closing)
	}
	for statement := range needed {
		if _, err := conn.(driver.ExecerContext).ExecContext(ctx, statement, nil); err != nil {
			return err
		}
	}
	return nil
}

// Session is the session state of a connection that Postrider opens. A new session inherits
// the server's global variables, so every variable that Postrider's statements rely on is set
// here. The fields are the settings that differ between kinds of connection; a zero field
// keeps the server's value.
type Session struct {
	// Strict refuses a value that does not fit its column. It replaces the server's sql_mode.
	Strict bool
	// UTC sets the session's time zone.
	UTC bool
	// Migrates allows the recursive query with which the first migration makes the lanes.
	Migrates bool
	// TableLockWait and RowLockWait bound the waits for locks, in whole seconds.
	TableLockWait, RowLockWait time.Duration
	// Idle is how long the server keeps an idle connection and its open transaction.
	Idle time.Duration
}

// Apply makes every connection of cfg set the session state when it connects.
func (s Session) Apply(cfg *mysql.Config) error {
	options := []mysql.Option{
		mysql.Charset("utf8mb4", ""),
		// A statement outside a transaction commits, and the next one sees new rows.
		mysql.AddParam("autocommit", "1"),
		// COMMIT and ROLLBACK neither begin another transaction nor close the connection.
		mysql.AddParam("completion_type", "'NO_CHAIN'"),
		// Guards for interactive use would refuse statements or cut results short.
		mysql.AddParam("sql_safe_updates", "0"),
		mysql.AddParam("sql_big_selects", "1"),
		mysql.AddParam("sql_select_limit", "18446744073709551615"),
		// Queries of the catalog list column names with GROUP_CONCAT.
		mysql.AddParam("group_concat_max_len", "1048576"),
		// "id IS NULL" does not match the row that was inserted last.
		mysql.AddParam("sql_auto_is_null", "0"),
	}
	if s.Strict {
		options = append(options, mysql.AddParam("sql_mode", "'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION'"))
	}
	if s.Migrates {
		// The two products have different names for the limit, and each reads one comment.
		options = append(options, mysql.AddParam("sql_big_selects",
			"1 /*!80003 , cte_max_recursion_depth = 1000 */ /*M! , max_recursive_iterations = 1000 */"))
	}
	if s.UTC {
		options = append(options, mysql.AddParam("time_zone", "'+00:00'"))
	}
	for name, d := range map[string]time.Duration{
		"lock_wait_timeout": s.TableLockWait, "innodb_lock_wait_timeout": s.RowLockWait, "wait_timeout": s.Idle,
	} {
		if d > 0 {
			options = append(options, mysql.AddParam(name, strconv.Itoa(max(int(d.Seconds()), 1))))
		}
	}
	return cfg.Apply(options...)
}
