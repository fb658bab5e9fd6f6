package cli

import (
	"runtime/debug"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// limitMemory tells the garbage collector how much a relay needs. By itself it lets the
// heap grow to twice what is alive, so a full budget of payloads would cost two. The limit
// is soft: above it the collector works harder and nothing fails
// (https://go.dev/doc/gc-guide#Memory_limit).
func (c *command) limitMemory(cfg *config.Config) {
	if slices.ContainsFunc(c.env, func(v string) bool { return strings.HasPrefix(v, "GOMEMLIMIT=") }) {
		return
	}
	limit := int64(cfg.Relay.Memory) * 3 / 2
	for _, d := range cfg.Databases {
		limit += max(16<<20, 4*int64(d.Batch)<<10) // four batches of rows, a KiB each beside its payload
	}
	debug.SetMemoryLimit(limit)
}
