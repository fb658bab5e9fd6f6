package plugins

import (
	"path/filepath"
	"testing"
)

func TestOpenSQLite_NeedsNoTemporaryFolder(t *testing.T) {
	t.Parallel()
	db, err := openSQLite("sqlite:"+filepath.Join(t.TempDir(), "app.db"), true)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	const inMemory = 2
	var store int
	if err := db.QueryRowContext(t.Context(), "PRAGMA temp_store").Scan(&store); err != nil || store != inMemory {
		t.Errorf("temp_store is %d, want %d: %v", store, inMemory, err)
	}
}
