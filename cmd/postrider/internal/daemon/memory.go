package daemon

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// limitMemory tells the garbage collector how much a relay needs. By itself it lets the
// heap grow to twice what is alive, so a full budget of payloads would cost two. The limit
// is soft: above it the collector works harder and nothing fails
// (https://go.dev/doc/gc-guide#Memory_limit).
func limitMemory(env []string, cfg *config.Config) { SetMemoryLimit(env, cfg.MemoryLimit()) }

// SetMemoryLimit leaves a limit that the user has set.
func SetMemoryLimit(env []string, limit int64) {
	if !isSet(env, "GOMEMLIMIT") {
		debug.SetMemoryLimit(limit)
	}
}

func isSet(env []string, name string) bool {
	return slices.ContainsFunc(env, func(v string) bool { return strings.HasPrefix(v, name+"=") })
}

// Pace is how much a heap may grow between two collections.
type Pace struct {
	// Percent is that of GOGC, and holds for a large heap.
	Percent uint64
	// LeastGarbage holds however little is alive. With small events, a process would otherwise collect
	// after every few hundred. A higher Percent would multiply a large heap too.
	LeastGarbage uint64
}

var daemonPace = Pace{Percent: 100, LeastGarbage: 16 << 20}

// PaceCollector sets the collector's target, and again after each collection until ctx ends. It leaves
// a collector that the user has tuned. The memory limit still holds.
func PaceCollector(ctx context.Context, env []string, pace Pace) {
	if isSet(env, "GOGC") || isSet(env, "GOMEMLIMIT") || ctx.Err() != nil {
		return
	}
	// The target is a percentage of these three.
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"}}
	metrics.Read(samples)
	var alive uint64
	for _, s := range samples {
		alive += s.Value.Uint64()
	}
	debug.SetGCPercent(pace.gcPercent(alive))
	runtime.AddCleanup(new([64]byte), func(struct{}) { PaceCollector(ctx, env, pace) }, struct{}{})
}

// gcPercent is at most 300, because the percentage also scales Go's smallest heap of 4 MiB.
func (p Pace) gcPercent(alive uint64) int {
	return int(min(max(100*p.LeastGarbage/max(alive, 1), p.Percent), 300))
}
