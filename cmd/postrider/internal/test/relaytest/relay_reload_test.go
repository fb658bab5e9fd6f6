//go:build unix

package relaytest

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

func startReloadable(t *testing.T, file string) clitest.Reloadable {
	t.Helper()
	return clitest.StartReloading(t, file, "relay")
}

func awaitEvents(t *testing.T, r clitest.Reloadable, file string, n int) {
	t.Helper()
	clitest.Eventually(t, func() bool { text, _ := os.ReadFile(file); return len(clitest.Lines(string(text))) == n }, r.Errors.String)
}

func TestReload_AddsChangesAndRemoves(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, shop clitest.Database) {
		const leases = "SELECT instance FROM outbox_relay"
		shop, tenant, dir := shop.Migrated(t), clitest.NewFileDB(t).Migrated(t), t.TempDir()
		out := func(name string) string { return filepath.Join(dir, name) }
		write := func(d clitest.Database) { clitest.Must(t, d.Env(), "write", "--topic", "t", "--payload", "x") }
		databases, brokers := "databases:\n"+clitest.YAMLEntry("shop", shop.URL), "brokers:\n"+clitest.YAMLEntry("default", "file:"+out("first"))
		r := startReloadable(t, clitest.PutFile(t, dir, "postrider.yaml", databases+brokers))
		write(shop)
		awaitEvents(t, r, out("first"), 1)
		lease, page := shop.Texts(t, leases), "http://"+clitest.AdminAddress(t, r.Running)

		write(tenant)
		r.Reload(t, databases+clitest.YAMLEntry("tenant", tenant.URL)+clitest.YAMLEntry("down", "postgres://app:"+clitest.Canary+"@"+clitest.ClosedPort(t)+"/"+clitest.Canary)+
			brokers+clitest.YAMLEntry("extra", "file:"+out("extra"))+"routes: [{database: tenant, broker: extra}, {topic: '*'}]\nrelay: {lease: 30s}\n",
			`"database added" database=tenant`, `"broker added" broker=extra`, "routes changed", `need a restart" settings=relay.lease`)
		awaitEvents(t, r, out("extra"), 1)
		r.WaitFor(t, "database unreachable")
		clitest.Answers(t, page+"/metrics", `outbox_database_up{database="down"} 0`)
		clitest.Answers(t, page+"/api/events?database=tenant&state=delivered", `"topic":"t"`)
		clitest.Answers(t, page+"/readyz", "ok")

		brokers = "brokers:\n" + clitest.YAMLEntry("default", "file:"+out("second"))
		r.Reload(t, databases+brokers, `"database removed" database=tenant`, `"broker changed" broker=default`)
		write(shop)
		awaitEvents(t, r, out("second"), 1)
		if now := shop.Texts(t, leases); len(now) != 1 || !slices.Equal(now, lease) || len(tenant.Texts(t, leases)) > 0 {
			t.Errorf("the lease was %v and is %v; the removed database has %v", lease, now, tenant.Texts(t, leases))
		}
		for _, path := range []string{"/metrics", "/api/session", "/api/status", "/api/routing"} {
			if code, text := clitest.Get(t, page+path); code != http.StatusOK || strings.Contains(text, `"tenant"`) || strings.Contains(text, `"extra"`) {
				t.Errorf("%s: %d\n%s", path, code, text)
			}
		}

		r.Reload(t, databases+"  batch: 10\n"+brokers, `"database changed" database=shop`)
		write(shop)
		awaitEvents(t, r, out("second"), 2)
		r.Reload(t, "databases:\n"+clitest.YAMLEntry("down", "postgres://app@"+clitest.ClosedPort(t)+"/d")+brokers, `"database removed" database=shop`)
		clitest.Answers(t, page+"/readyz", `"down" not reached yet`)
		r.MustStop(t)
	})
}

func TestReload_ABadFileChangesNothing(t *testing.T) {
	t.Parallel()
	d, dir := clitest.NewFileDB(t).Migrated(t), t.TempDir()
	out := filepath.Join(dir, "out")
	head := "databases:\n" + clitest.YAMLEntry("shop", d.URL) + "brokers:\n" + clitest.YAMLEntry("default", "file:"+out)
	good := head + "routes:\n- destination: orders\n"
	r := startReloadable(t, clitest.PutFile(t, dir, "postrider.yaml", good))
	metrics := "http://" + clitest.AdminAddress(t, r.Running) + "/metrics"
	clitest.Answers(t, metrics, "\noutbox_config_last_reload_successful 1")
	for _, c := range []struct{ text, why string }{
		{"", "is empty"},
		{head, "all routes are gone"},
		{good[:len(good)-3], "ends within a line"},
		{good + "- [\n", "line "},
		{good + "- broker: missing\n", "no broker is named"},
		{head + clitest.YAMLEntry("new", "nats://app:"+clitest.Canary+"@"+clitest.ClosedPort(t)+"?colour=red") + "routes: []\n", "colour"},
	} {
		r.Reload(t, c.text, "configuration not reloaded", c.why)
		clitest.Answers(t, metrics, "\noutbox_config_last_reload_successful 0")
	}
	clitest.Must(t, d.Env(), "write", "--topic", "t", "--payload", "x")
	awaitEvents(t, r, out, 1)
	clitest.Contains(t, clitest.ReadFile(t, out), `"orders"`)
	r.Reload(t, good, "configuration reloaded")
	clitest.Answers(t, metrics, "\noutbox_config_last_reload_successful 1")
	if r.MustStop(t); strings.Contains(r.Errors.String(), ` changed"`) {
		t.Errorf("something was replaced:\n%s", r.Errors)
	}
}

func TestReload_SignalsDuringTheStartInABurstAndDuringTheStop(t *testing.T) {
	t.Parallel()
	arrived, answer := make(chan struct{}), make(chan struct{})
	noteArrival, release := sync.OnceFunc(func() { close(arrived) }), sync.OnceFunc(func() { close(answer) })
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			noteArrival()
			<-answer
		}
	}))
	defer hook.Close()
	defer release()
	d, dir := clitest.NewFileDB(t).Migrated(t), t.TempDir()
	file := filepath.Join(dir, "postrider.yaml")
	text := func(broker string) string {
		return "databases:\n" + clitest.YAMLEntry("shop", d.URL) + "brokers:\n" + clitest.YAMLEntry(broker, hook.URL+"?allow_private=true")
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	check(syscall.Mkfifo(file, 0o600)) // it holds the relay in its first read of the configuration
	r := startReloadable(t, file)
	pipe, err := os.OpenFile(file, os.O_WRONLY, 0)
	check(err)
	replace := func(broker string) {
		check(os.Rename(clitest.PutFile(t, dir, "next", text(broker)), file))
		r.Signal(t, syscall.SIGHUP)
	}
	replace("early")
	_, err = io.WriteString(pipe, text("first"))
	check(err)
	check(pipe.Close())
	r.WaitFor(t, `"broker added" broker=early`)

	for i := range 50 {
		replace(fmt.Sprint("b", i))
	}
	r.WaitFor(t, `"broker added" broker=b49`)

	clitest.Must(t, d.Env(), "write", "--topic", "t", "--payload", "x")
	<-arrived
	r.Signal(t, syscall.SIGTERM)
	r.WaitFor(t, "stopping")
	replace("late")
	release()
	r.MustStop(t)
	if left := d.Texts(t, "SELECT topic FROM outbox"); len(left) > 0 || strings.Contains(r.Errors.String(), "level=ERROR") {
		t.Errorf("events left: %v\n%s", left, r.Errors)
	}
}
