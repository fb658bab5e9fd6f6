//go:build unix

package sdkpython

import (
	"testing"

	"github.com/postrider/postrider/internal/test/handlercases"
)

func TestHandlers(t *testing.T) {
	t.Parallel()
	handlercases.Run(t, "env", "PYTHONPATH="+inRepository(t, "sdk/python/src"), tools(t), "-B", inRepository(t, "sdk/python/tests/handler_app.py"))
}
