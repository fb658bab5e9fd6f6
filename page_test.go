//go:build unix

package postrider_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

func TestPage_ReadsTheTablesOfAService(t *testing.T) {
	t.Parallel()
	t.Run("sqlite", func(t *testing.T) { showsDeadLetter(t, sqliteApp(t)) })
	t.Run("pgxpool", func(t *testing.T) { showsDeadLetter(t, postgresApp(t, 1)) })
	t.Run("mariadb", func(t *testing.T) { tier.Full(t); showsDeadLetter(t, mysqlApp(t)) })
	t.Run("mongodb", func(t *testing.T) {
		tier.Full(t)
		a, _ := mongoApp(t)
		showsDeadLetter(t, a)
	})
}

func showsDeadLetter[T any](t *testing.T, a app[T]) {
	s := newShop(t, a, postrider.Config{Names: outbox.Names{Prefix: "jobs"}})
	postrider.OnWithoutTx(s.Local(), "placed", func(context.Context, int, postrider.Event) error { return nil })
	dead := event("k", "placed", `"no number"`)
	s.commit(dead)
	s.drain(0, 1)
	for _, given := range [][]admin.Outbox{nil, {{Database: relay.Database{Name: "default"}}}} {
		answer := httptest.NewRecorder()
		request := httptest.NewRequestWithContext(patient(t), http.MethodGet, "http://127.0.0.1/api/events?database=default&state=dead", nil)
		request.RemoteAddr = "127.0.0.1:1"
		admin.Handler(s.Relay(), admin.Config{Outboxes: given}).ServeHTTP(answer, request)
		if answer.Code != http.StatusOK || !strings.Contains(answer.Body.String(), dead.ID.String()) {
			t.Errorf("%d: %s", answer.Code, answer.Body)
		}
	}
}
