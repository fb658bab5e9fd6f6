package setupcmd

import (
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
)

func TestGrants_AnUnknownDialectIsAnError(t *testing.T) {
	t.Parallel()
	if statements, err := grantsOf(namedDatabase{}, plugins.Roles{Relay: "relay"}, false); err == nil {
		t.Errorf("got %q", statements)
	}
}
