//go:build unix

package postrider_test

import (
	"context"
	"database/sql"
	"log/slog"
	"strings"
	"testing"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/database/sqlite"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestClose_LeavesNoConnectionAfterADrain(t *testing.T) {
	t.Parallel()
	s := newShop(t, postgresApp(t, 1), postrider.Config{})
	applyOne(s)
	s.Close()
	testutil.Eventually(t, "only the pool's connection", func() bool {
		return s.count("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND backend_type = 'client backend'") == 1
	})
	if _, err := s.Drain(t.Context()); err == nil || !strings.Contains(err.Error(), "closed") {
		t.Errorf("Drain after Close: %v", err)
	}
	s.commit(event("k", "placed", 2))
}

func TestClose_StopsARunAndWaitsForItsHandler(t *testing.T) {
	t.Parallel()
	s := newShop(t, sqliteApp(t), postrider.Config{})
	begun, proceed := make(chan struct{}), make(chan struct{})
	postrider.OnWithoutTx(s.Local(), "placed", func(ctx context.Context, _ int, _ postrider.Event) error {
		close(begun)
		<-proceed
		return ctx.Err()
	})
	s.commit(event("k", "placed", 1))
	stop := start(t, s.Service)
	<-begun
	if _, err := s.Drain(t.Context()); err == nil {
		t.Error("Drain ran beside Run")
	}
	go close(proceed)
	s.Close()
	if pending := s.count("SELECT count(*) FROM outbox"); pending != 0 {
		t.Errorf("%d events are pending after Close", pending)
	}
	testutil.Must(t, stop())
}

func TestMigrate_InMemoryServesAWriterButNoRelay(t *testing.T) {
	t.Parallel()
	a := sqlApp(t, "sqlite", ":memory:", func(db *sql.DB) postrider.Database[*sql.Tx] { return sqlite.SQL(db) })
	svc, err := postrider.New(a.database, postrider.Config{Logger: slog.New(slog.DiscardHandler)})
	testutil.Must(t, err)
	testutil.Must(t, svc.Migrate(t.Context()))
	tx, end := a.begin()
	testutil.Must(t, svc.WriteTx(t.Context(), tx, event("k", "placed", 1)))
	end(true)
	if _, err := svc.Drain(t.Context()); err == nil || !strings.Contains(err.Error(), "nothing to drain") {
		t.Errorf("Drain without a relay: %v", err)
	}
	svc.Close()
	if n := a.count("SELECT count(*) FROM outbox"); n != 1 {
		t.Errorf("the outbox has %d events, want 1", n)
	}

	s := newShop(t, a, postrider.Config{})
	s.Local().Ignore("*")
	if _, err := s.Drain(patient(t)); err == nil || !strings.Contains(err.Error(), "in memory") {
		t.Errorf("Drain in memory: %v", err)
	}
}
