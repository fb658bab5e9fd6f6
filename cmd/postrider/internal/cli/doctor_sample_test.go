package cli

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/relay/memory"
)

// slowOldest is a backend that never answers a list of the oldest events.
type slowOldest struct {
	operate.Backend
	operate.EventReader
}

func (s slowOldest) Events() operate.EventReader { return s }

func (s slowOldest) Page(ctx context.Context, search operate.Search) ([]operate.Event, error) {
	if !search.Newest {
		<-ctx.Done()
	}
	return nil, ctx.Err()
}

func TestDoctor_ASlowSampleIsReportedAndLeavesTheOthersTheirTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		backend := memory.New(memory.Config{}).OperatorBackend()
		_, late := sampleAddresses(t.Context(), &config.Config{}, config.Database{}, operate.New(slowOldest{backend, backend.Events()}, false))
		if len(late) != 1 || late[0].Severity != doctor.Unknown || !strings.Contains(late[0].Problem, "oldest pending") {
			t.Errorf("%+v", late)
		}
	})
}
