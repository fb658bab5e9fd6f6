//go:build unix

package sdkjava

import (
	"testing"

	"github.com/postrider/postrider/internal/test/handlercases"
)

func TestHandlers(t *testing.T) {
	t.Parallel()
	args := springArguments(t, "service", mongoLibraries, "io.github.postrider.relay.HandlerApplication")
	handlercases.Run(t, append([]string{"java"}, args...)...)
}
