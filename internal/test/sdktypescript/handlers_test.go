//go:build unix

package sdktypescript

import (
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/internal/test/handlercases"
	"github.com/postrider/postrider/internal/test/testenv"
)

func TestHandlers(t *testing.T) {
	t.Parallel()
	testenv.Cached(t, "sdk-typescript")
	sdk, script := paths(t)
	run(t, command(t, sdk, script, "build"))
	handlercases.Run(t, "node", filepath.Join(sdk, "test", "handler-app.mjs"))
}
