package pgxinbox_test

import (
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
)

// Without an error, the caller would take the event for a duplicate and acknowledge it.
func TestProcess_FailsWithoutAConnection(t *testing.T) {
	t.Parallel()
	w := newWorld(t, func(*pgxpool.Config) {})
	w.pool.Close()
	if applied, err := w.process(t, "e", succeed); applied || err == nil {
		t.Errorf("applied %t, %v", applied, err)
	}
}
