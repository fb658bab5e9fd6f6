package cli

import (
	"log/slog"
	"net/url"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// capturing installs the trigger of a table, and returns the flag for its configuration.
func capturing(t *testing.T, d database) string {
	t.Helper()
	d.exec(t, "CREATE TABLE events (t text, p text)")
	flag := "--config=" + putFile(t, t.TempDir(), "postrider.yaml", "databases: [{prefix: postrider, capture: [{table: events, topic: t, payload: p}]}]")
	must(t, d.env(), "migrate", "up", flag)
	must(t, d.env(), "capture", "install", flag)
	return flag
}

func TestStatus_FailsIfTheCheckOfCaptureDoesNotFinish(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	flag := capturing(t, d)
	must(t, d.env(), "status", flag)

	u, err := url.Parse(d.url)
	testutil.Must(t, err)
	role := strings.TrimPrefix(u.Path, "/") + "_monitor"
	d.exec(t, "CREATE ROLE "+role+" LOGIN PASSWORD 'monitoring-secret'; GRANT SELECT ON postrider_health TO "+role)
	u.User = url.UserPassword(role, "monitoring-secret")
	contains(t, must(t, database{url: u.String()}.env(), "status", flag), "cannot be checked", "permission denied")

	d.exec(t, "ALTER TABLE postrider_tracked RENAME place TO other")
	contains(t, fails(t, d.env(), "status", flag), "did not finish")
	contains(t, fails(t, d.env(), "relay", "--once", "--broker", "stdout:", flag), "did not finish")
}

func TestCaptureWatch_KeepsItsAlertThroughAnOutage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	must(t, d.env(), "capture", "remove", capturing(t, d))
	up := config.Database{Name: "shop", URL: d.url, Prefix: "postrider", Capture: []config.Capture{{Table: "events", Topic: "t", Payload: "p"}}}
	down := up
	down.URL = "postgres://postrider@" + closedPort(t) + "/shop"
	w := newCaptureWatch(connector{new(config.Scrubber)}, nil, slog.New(slog.DiscardHandler))
	var last captureCheck
	check := func(d config.Database, uncaptured int, failed bool) {
		t.Helper()
		last = w.checkOne(t.Context(), d, last)
		if s := last.status; s.Uncaptured != uncaptured || len(s.Losses) != uncaptured || s.Failed != failed || (s.Unchecked != "") != failed {
			t.Fatalf("after %d failures: %+v", last.failures, s)
		}
	}
	check(down, 0, true)
	check(up, 1, false)
	for n := 1; n <= 10*captureFailures; n++ {
		check(down, 1, n >= captureFailures)
	}
	check(up, 1, false)
	check(down, 1, false)
}
