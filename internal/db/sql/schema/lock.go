package schema

import (
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// All outboxes of a schema share its inbox, so there is one migration lock for each schema.
// SQLite needs none, because each of its transactions locks the whole file.

// LockWait is how long a run waits for another run in the same schema.
const LockWait = time.Minute

var errLocked = fmt.Errorf("another run has been migrating the tables of this schema for more than %s", LockWait)

// lockKey is the same for all outboxes of a schema, because they share the inbox. It must not change,
// because the commands of all releases take this lock.
func lockKey(schema string) int64 {
	sum := sha256.Sum256([]byte("postrider migrate\x00" + schema + "\x00outbox"))
	return int64(binary.BigEndian.Uint64(sum[:8]) >> 1)
}

// LockPostgres takes the migration lock until the session's transaction ends. A lock of the
// session would not work behind a pooler.
func LockPostgres(ctx context.Context, s Session, names outbox.Names) error {
	const lock = "SET LOCAL statement_timeout = 0; SET LOCAL lock_timeout = %d; SELECT pg_catalog.pg_advisory_xact_lock(%d)"
	err := s.Exec(ctx, fmt.Sprintf(lock, LockWait.Milliseconds(), lockKey(names.Schema)))
	if sqldialect.Postgres.IsLockTimeout(err) {
		return errclass.Hint(errLocked, "wait for it, or see who it is in pg_stat_activity")
	}
	return err
}

// LockMySQL takes the migration lock until the session releases its locks or ends.
func LockMySQL(ctx context.Context, s Session, names outbox.Names) error {
	database, err := s.Query(ctx, "SELECT COALESCE(NULLIF(?, ''), DATABASE(), '')", names.Schema)
	if err != nil {
		return err
	}
	// The digest is computed here because MySQL 9.6 has no SHA1().
	name := fmt.Sprintf("postrider_%x", sha1.Sum(fmt.Appendf(nil, "%s/%d", database[0][0], lockKey(""))))
	got, err := s.Query(ctx, "SELECT COALESCE(GET_LOCK(?, ?), 0)", name, int(LockWait.Seconds()))
	if err == nil && got[0][0] != "1" {
		return errclass.Hint(errLocked, "wait for it, or see who it is with SHOW PROCESSLIST")
	}
	return err
}
