package consumer

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

func TestRebuildPoll_NeedsNoWriteLock(t *testing.T) {
	t.Parallel()
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "app.db")+"?_pragma=journal_mode(WAL)&_txlock=immediate")
	testutil.Must(t, err)
	defer db.Close()
	writer, err := db.BeginTx(t.Context(), nil)
	testutil.Must(t, err)
	defer writer.Rollback()
	var tables int
	testutil.Must(t, sqlConn{pool: db}.Each(t.Context(), "SELECT count(*) FROM sqlite_schema", nil, func(scan func(...any) error) error { return scan(&tables) }))
}
