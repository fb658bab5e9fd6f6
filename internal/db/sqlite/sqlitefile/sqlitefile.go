// Package sqlitefile has the settings with which Postrider opens a database file, and detects
// a file that another SQLite library has open in this process.
//
// SQLite protects a file with POSIX advisory locks, which belong to the process. One
// library coordinates its own connections in memory, but two libraries in one process
// do not exclude each other. Both write at once, and the first to close its connections
// deletes the write-ahead log of the other. Committed rows are lost and the file is
// corrupted.
//
// Postrider opens files with modernc.org/sqlite. Open files are detected on Linux only.
package sqlitefile

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
)

// ErrOtherLibrary means that the file must not be opened or closed with
// modernc.org/sqlite. Use the application's own connections, or another process.
var ErrOtherLibrary = errors.New("another SQLite library has the file open in this process, and two libraries on one file corrupt it")

// Check returns ErrOtherLibrary if another SQLite library has the file open in this
// process. It never opens the file, because closing any descriptor of a file releases all
// of the process's locks on it.
func Check(name string) error { return check(name, false) }

// CheckBoth returns ErrOtherLibrary if modernc.org/sqlite and another library both have the
// file open in this process. It is for callers that use a connection pool of any driver.
// It can tell only for a file in WAL mode.
func CheckBoth(name string) error { return check(name, true) }

func check(name string, both bool) error {
	if !slices.ContainsFunc(sql.Drivers(), isOtherDriver) {
		return nil
	}
	// A connection that modernc.org/sqlite is just opening has a descriptor before the
	// library lists the file, so a finding counts only if it lasts.
	for _, pause := range []time.Duration{0, 10 * time.Millisecond, 200 * time.Millisecond} {
		<-time.After(pause)
		if !openElsewhere(name, both) {
			return nil
		}
	}
	return ErrOtherLibrary
}

// isOtherDriver recognizes the names under which other SQLite libraries register.
func isOtherDriver(name string) bool {
	name = strings.ToLower(name)
	return name != "sqlite" && (strings.Contains(name, "sqlite") || strings.Contains(name, "libsql"))
}

// CheckDrivers returns ErrOtherLibrary if two drivers use different SQLite libraries. Unlike
// Check, it works on every system and before either driver has opened the file. It asks each
// driver for its build, because a driver of another type may only wrap the same library.
func CheckDrivers(ctx context.Context, a, b driver.Driver) error {
	if reflect.TypeOf(a) == reflect.TypeOf(b) {
		return nil
	}
	if x, y := build(ctx, a), build(ctx, b); x != "" && y != "" && x != y {
		return fmt.Errorf("drivers %T and %T: %w", a, b, ErrOtherLibrary)
	}
	return nil
}

// build describes a driver's library, or returns "" if the driver does not tell.
func build(ctx context.Context, d driver.Driver) (text string) {
	db := sql.OpenDB(inMemory{d})
	defer db.Close() //nolint:errcheck // the database is empty
	_ = db.QueryRowContext(ctx, "SELECT sqlite_source_id() || group_concat(compile_options) FROM pragma_compile_options").Scan(&text)
	return text
}

// inMemory connects a driver to a database that has no file.
type inMemory struct{ driver driver.Driver }

func (m inMemory) Connect(context.Context) (driver.Conn, error) { return m.driver.Open(":memory:") }
func (m inMemory) Driver() driver.Driver                        { return m.driver }
