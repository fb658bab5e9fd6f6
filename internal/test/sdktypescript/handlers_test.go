//go:build unix

package sdktypescript

import (
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/internal/test/handlercases"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestHandlers(t *testing.T) {
	t.Parallel()
	testenv.Cached(t, "sdk-typescript")
	sdk, script := paths(t)
	run(t, command(t, sdk, script, "build"))
	handlercases.Run(t, "node", filepath.Join(sdk, "test", "handler-app.mjs"))
}

func TestHandlers_BesideAReleasedLibrary(t *testing.T) {
	tier.Full(t)
	testenv.Cached(t, "sdk-typescript")
	sdk, script := paths(t)
	run(t, command(t, sdk, script, "build"))
	t.Parallel() // only now, because two builds at once can collide
	handlercases.EachRelease(t, func(t *testing.T, root string) {
		released := filepath.Join(root, "sdk", "typescript")
		run(t, command(t, released, "ln", "-s", filepath.Join(sdk, "node_modules")))
		run(t, command(t, released, "node", "tools/build.mjs"))
		const application = "test/handler-app.mjs"
		handlercases.RunSideBySide(t, []string{"node", filepath.Join(released, application)}, []string{"node", filepath.Join(sdk, application)})
	})
}
