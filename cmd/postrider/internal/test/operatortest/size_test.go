package operatortest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestSize_ReproducesTheReferenceDesign(t *testing.T) {
	t.Parallel()
	const line = "size --rate 200 --row 1kB --batch 500 --interval 500ms --publish 50ms --retention 1h --outage 1h"
	out := clitest.Must(t, nil, strings.Fields(line)...)
	clitest.Contains(t, out, "1,000 events/s (5 x)", "550ms", "17.3 GB a day", "720,000 events, 720 MB", "15m", "10,000 events/s (50 x)")
	clitest.Contains(t, out, "1m13s", "2.2 GB", "the interval does not limit its capacity", "at most every 8ms", "a relay after 5ms")
	clitest.Contains(t, clitest.Must(t, nil, "size", "--json"), `"capacity_per_second": 1000,`, `"headroom": 5,`, `"worst_latency_seconds": 0.55,`,
		`"drain_seconds": 900`, `"growth_bytes_per_day": 17280000000,`, `"history_events": 720000,`)
}

func TestSize_FollowsTheLingerTimeAndTheReadBudget(t *testing.T) {
	t.Parallel()
	clitest.Contains(t, clitest.Must(t, nil, "size", "--rate", "2000"), "at most every 25ms", "after 13.5ms")
	clitest.Contains(t, clitest.Must(t, nil, "size", "--rate", "1000", "--relays", "3"), "at most every 24ms")
	clitest.Contains(t, clitest.Must(t, nil, "size", "--rate", "1000", "--relays", "3", "--fetch", "0.25ms"), "at most every 12.5ms")
	clitest.Contains(t, clitest.Must(t, nil, "size", "--relays", "3", "--fetch", "2ms"), "at most every 48ms", "after 26ms")
	clitest.Contains(t, clitest.Must(t, nil, "size", "--fetch", "2ms", "--database", "mysql://relay@db.invalid/shop"), "at most every 8ms")
	clitest.Contains(t, clitest.Must(t, nil, "size", "--relays", "3", "--fetch", "2ms", "--read", "tail"), "at most every 16ms", "after 10ms")
	clitest.Contains(t, clitest.Must(t, nil, "size", "--fetch", "8ms", "--read", "stream"), "gather for 5ms", "waits for 2.5ms")
	clitest.Contains(t, clitest.Must(t, nil, "size", "--relays", "3", "--fetch", "2ms", "--read", "stream"), "at most every 48ms", "after 26ms")
	clitest.Contains(t, clitest.Must(t, nil, "size", "--fetch", "2s", "--json"), `"worst_latency_seconds": 4,`)
	clitest.Contains(t, clitest.Must(t, nil, "size", "--fetch", "25ms", "--json"), `"fetch_spacing_seconds": 0.2,`, `"worst_latency_seconds": 0.25,`)
	clitest.Contains(t, clitest.Must(t, nil, "size", "--fetch", "1s"), "at most every 500ms")
}

func TestSize_EstimatesTheWAL(t *testing.T) {
	t.Parallel()
	clitest.Contains(t, clitest.Must(t, nil, "size", "--wal", "--row", "500B"), "33.7 GB a day, or 22.5 GB with truncate_with_replicas")
	clitest.Contains(t, clitest.Must(t, nil, "size", "--wal", "--row", "500B", "--retention", "0s", "--json"), `"deleted_bytes_per_day": 11232000000`)
}

func TestSize_AtTheEdges(t *testing.T) {
	t.Parallel()
	clitest.Contains(t, clitest.Must(t, nil, "size", "--rate", "1000"), "unbounded", "never")
	clitest.Contains(t, clitest.Must(t, nil, "size", "--publish", "2s"), "250 events/s (1.3 x)    250 events/s")
	clitest.Contains(t, clitest.Must(t, nil, "size", "--retention", "0s", "--outage", "1d", "--json"), `"history_bytes": 0,`, `"peak_bytes": 17280000000`)
	r := clitest.Exits(t, clitest.ExitFailed, nil, "size", "--rate", "10000", "--json")
	clitest.Contains(t, r.Shown(), `"drain_seconds": null`, "hint: take larger batches")
	for _, bad := range []string{"--rate=0", "--rate=NaN", "--rate=Inf", "--batch=0", "--row=0", "--row=big", "--publish=0s", "--interval=0s", "--outage=-1h", "--relays=0", "--read=log", "--fetch=0s"} {
		flag, _, _ := strings.Cut(bad, "=")
		clitest.Complains(t, nil, clitest.ExitMistake, []string{flag, "hint: "}, "size", bad)
	}
}

func TestSize_ReadsAsTheConfiguredDatabaseDoes(t *testing.T) {
	t.Parallel()
	const mongodb, postgres = `url: "mongodb://127.0.0.1:1/shop"`, `url: "postgres://127.0.0.1:1/shop"`
	const both = "{name: a, " + mongodb + "}, {name: b, " + postgres + "}"
	for _, c := range []struct{ databases, flags, like, warning string }{
		{databases: "{" + mongodb + "}", like: "--read stream"},
		{databases: "{" + mongodb + "}", flags: "--read poll", like: "--read poll"},
		{databases: "{" + mongodb + "}", flags: "--relays 3", like: "--read poll --relays 3"},
		{databases: "{read: poll, " + mongodb + "}", like: "--read poll"},
		{databases: "{read: tail, " + mongodb + "}", flags: "--relays 3", like: "--read stream"},
		{databases: "{" + postgres + "}", flags: "--relays 3", like: "--read poll --relays 3"},
		{databases: "{read: tail, " + postgres + "}", flags: "--relays 3", like: "--read tail --relays 3"},
		{databases: both, flags: "--only a", like: "--read stream"},
		{databases: both, like: "--read poll", warning: "--only"},
		{databases: "{read: never, " + mongodb + "}", like: "--read poll", warning: "assumes polling"},
	} {
		file := filepath.Join(t.TempDir(), "postrider.yaml")
		testutil.Must(t, os.WriteFile(file, []byte("databases: ["+c.databases+"]"), 0o600))
		got := clitest.Exits(t, clitest.ExitFine, nil, append(strings.Fields("size "+c.flags), "--config", file)...)
		if want := clitest.Must(t, nil, strings.Fields("size "+c.like)...); got.Out != want || c.warning == "" && got.Errors != "" {
			t.Errorf("%s %s: not as with %s:\n%s", c.databases, c.flags, c.like, got.Shown())
		}
		clitest.Contains(t, got.Errors, c.warning)
	}
}
