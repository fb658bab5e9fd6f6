//go:build unix

package sdkpython

import (
	"testing"

	"github.com/postrider/postrider/internal/test/handlercases"
)

func TestHandlers(t *testing.T) {
	t.Parallel()
	handlercases.Run(t, handlerApplication(t, inRepository(t, "."))...)
}

func handlerApplication(t *testing.T, root string) []string {
	t.Helper()
	return []string{"env", "PYTHONPATH=" + root + "/sdk/python/src", tools(t), "-B", root + "/sdk/python/tests/handler_app.py"}
}
