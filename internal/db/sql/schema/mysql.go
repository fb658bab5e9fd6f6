package schema

import (
	"context"
	"crypto/sha1"
	"database/sql"
	"fmt"

	"github.com/postrider/postrider/outbox"
)

// LockMySQL takes the migration lock on MySQL and MariaDB, and returns its name. The lock
// lasts until RELEASE_LOCK or the end of the session.
func LockMySQL(ctx context.Context, conn *sql.Conn, names outbox.Names) (name string, err error) {
	var database sql.NullString
	if err := conn.QueryRowContext(ctx, "SELECT DATABASE()").Scan(&database); err != nil {
		return "", err
	}
	// The digest is computed here because MySQL 9.6 has no SHA1().
	name = fmt.Sprintf("postrider_%x", sha1.Sum(fmt.Appendf(nil, "%s/%d", database.String, LockKey(names))))
	var got sql.NullInt64
	if err := conn.QueryRowContext(ctx, "SELECT GET_LOCK(?, ?)", name, int(LockWait.Seconds())).Scan(&got); err != nil {
		return "", err
	}
	if got.Int64 != 1 {
		return "", ErrLocked
	}
	return name, nil
}
