//go:build linux

package sdktypescript

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestBullMQ(t *testing.T) {
	tier.Full(t)
	testenv.Cached(t, "sdk-typescript")
	sdk, script := paths(t)
	run(t, command(t, sdk, script, "build"))
	redis := testenv.StartRedis(t, testenv.RedisConfig{AppendOnly: true})

	// Vitest says when Redis must die and return.
	control := http.NewServeMux()
	control.HandleFunc("POST /kill", func(http.ResponseWriter, *http.Request) { redis.Kill() })
	control.HandleFunc("POST /start", func(http.ResponseWriter, *http.Request) { redis.Start() })
	server := httptest.NewServer(control)
	defer server.Close()

	cmd := command(t, sdk, filepath.Join(sdk, "node_modules", ".bin", "vitest"), "run", "--reporter=dot", "--configLoader=native", "bullmq")
	cmd.Env = append(cmd.Env, "SDK_TEST_BINARY="+testenv.Command(t), "SDK_TEST_DIR="+t.TempDir(),
		"SDK_TEST_POSTGRES="+testenv.Postgres(t).Database(t), "SDK_TEST_REDIS="+redis.URL(), "SDK_TEST_REDIS_CONTROL="+server.URL)
	t.Log(run(t, cmd))
}

// BenchmarkBullMQ reports the jobs a second through one forwarding process, beside plain queue.add()
// with one call and with 32 calls at once. Each iteration is one round, in which the sides take turns.
func BenchmarkBullMQ(b *testing.B) {
	testenv.Cached(b, "sdk-typescript")
	sdk, script := paths(b)
	run(b, command(b, sdk, script, "build"))
	binary, database := testenv.Command(b), testenv.Postgres(b).Database(b)
	run(b, command(b, sdk, binary, "migrate", "up", "--database", database))

	for _, c := range []struct {
		name      string
		roundTrip time.Duration
		env       []string
		sides     []string
	}{
		{name: "usual", sides: []string{"add-1", "add-32"}},
		{name: "10-keys", env: []string{"KEYS=10"}, sides: []string{"add-32"}},
		{name: "8-kB", env: []string{"BYTES=8000", "JOBS=10000"}, sides: []string{"add-32"}},
		{name: "2-ms-away", roundTrip: 2 * time.Millisecond, sides: []string{"add-32"}},
	} {
		b.Run(c.name, func(b *testing.B) {
			redis := testenv.Distant(b, testenv.StartRedis(b, testenv.RedisConfig{AppendOnly: true}).URL(), c.roundTrip)
			rateOf := func(side string) float64 {
				cmd := command(b, sdk, "node", "bench/bullmq.mjs", side, database, redis, binary)
				cmd.Env = append(cmd.Env, c.env...)
				rate, err := strconv.ParseFloat(strings.TrimSpace(run(b, cmd)), 64)
				testutil.Must(b, err)
				return rate
			}
			sums := map[string]float64{}
			for b.Loop() {
				for _, side := range c.sides {
					sums[side] += rateOf(side)
				}
				sums["forwarded"] += rateOf("forwarded")
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(sums["forwarded"]/float64(b.N), "forwarded-jobs/s")
			for _, side := range c.sides {
				b.ReportMetric(sums["forwarded"]/sums[side], "forwarded/"+side)
			}
		})
	}
}
