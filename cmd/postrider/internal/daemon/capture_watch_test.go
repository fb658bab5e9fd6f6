package daemon

import (
	"log/slog"
	"net/url"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/connect"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// capturing installs the trigger of a table, and returns the flag for its configuration.
func capturing(t *testing.T, d clitest.Database) string {
	t.Helper()
	d.Exec(t, "CREATE TABLE events (t text, p text)")
	flag := "--config=" + clitest.PutFile(t, t.TempDir(), "postrider.yaml", "databases: [{prefix: postrider, capture: [{table: events, topic: t, payload: p}]}]")
	clitest.Must(t, d.Env(), "migrate", "up", flag)
	clitest.Must(t, d.Env(), "capture", "install", "--as-login", flag)
	return flag
}

func TestStatus_FailsIfTheCheckOfCaptureDoesNotFinish(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	flag := capturing(t, d)
	clitest.Must(t, d.Env(), "status", flag)

	u, err := url.Parse(d.URL)
	testutil.Must(t, err)
	role := strings.TrimPrefix(u.Path, "/") + "_monitor"
	d.Exec(t, "CREATE ROLE "+role+" LOGIN PASSWORD 'monitoring-secret'; GRANT SELECT ON postrider_health TO "+role)
	u.User = url.UserPassword(role, "monitoring-secret")
	clitest.Contains(t, clitest.Must(t, clitest.Database{URL: u.String()}.Env(), "status", flag), "cannot be checked", "permission denied")

	d.Exec(t, "ALTER TABLE postrider_tracked RENAME place TO other")
	clitest.Contains(t, clitest.Fails(t, d.Env(), "status", flag), "did not finish")
	clitest.Contains(t, clitest.Fails(t, d.Env(), "relay", "--once", "--broker", "stdout:", flag), "did not finish")
}

func TestCaptureWatch_KeepsItsAlertThroughAnOutage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	clitest.Must(t, d.Env(), "capture", "remove", capturing(t, d))
	up := config.Database{Name: "shop", URL: d.URL, Prefix: "postrider", Capture: []config.Capture{{Table: "events", Topic: "t", Payload: "p"}}}
	down := up
	down.URL = "postgres://postrider@" + clitest.ClosedPort(t) + "/shop"
	w := newCaptureWatch(connect.Connector{Secrets: new(config.Scrubber)}, nil, slog.New(slog.DiscardHandler))
	var last captureCheck
	check := func(d config.Database, uncaptured int, failed bool) {
		t.Helper()
		last = w.checkOne(t.Context(), d, last)
		if s := last.Status; s.Uncaptured != uncaptured || len(s.Losses) != uncaptured || s.Failed != failed || (s.Unchecked != "") != failed {
			t.Fatalf("after %d failures: %+v", last.Failures, s)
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
