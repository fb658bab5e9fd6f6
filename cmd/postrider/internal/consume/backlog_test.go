package consume

import (
	"context"
	"log/slog"
	"testing"

	"github.com/postrider/postrider/internal/dbapi"
	"github.com/postrider/postrider/internal/test/testutil"
)

// sizedTable has only a number of events.
type sizedTable struct {
	dbapi.Intake
	events int
}

func (s *sizedTable) Backlog(_ context.Context, limit int) (int, error) {
	return min(s.events, limit), nil
}

func TestReader_IsFullOnlyWhileItHasNoRoom(t *testing.T) {
	table := &sizedTable{}
	r := &Reader{backlog: &backlog{database: &database{Config: &Config{Table: table, MaxBacklog: 100, Logger: slog.New(slog.DiscardHandler)}}}}
	for _, table.events = range []int{0, 99, 100, 1000, 99} {
		if testutil.Must(t, r.backlog.count(t.Context())); r.Full() != (table.events >= 100) {
			t.Errorf("with %d events, Full is %v", table.events, r.Full())
		}
	}
}
