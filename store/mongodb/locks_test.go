package mongodb

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/relay"
)

func TestLocks_NameTheLikelyHolder(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	tx := s.begin(t)
	rows := tx.Insert(t, relay.Row{Key: relay.Key{Topic: "t"}})
	tx.Commit(t)
	defer s.lockRow(t, rows[0])()
	if holder := oldestTransaction(t.Context(), s.DB); !strings.Contains(holder, "(client 127.0.0.1") {
		t.Errorf("held by %q", holder)
	}
}
