//go:build unix

package cli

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

	"github.com/postrider/postrider/internal/test/testutil"
)

// reloadable is a relay process with its configuration file.
type reloadable struct {
	running
	process *os.Process
	file    string
}

func startReloadable(t *testing.T, file string) reloadable {
	t.Helper()
	return startReloading(t, file, "relay")
}

func startReloading(t *testing.T, file string, args ...string) reloadable {
	t.Helper()
	cmd, stderr := startProcess(t, []string{"POSTRIDER_ADMIN__LISTEN=127.0.0.1:0"}, append(args, "--config", file)...)
	var log testutil.Buffer
	var reading sync.WaitGroup
	reading.Go(func() {
		for stderr.Scan() {
			fmt.Fprintln(&log, stderr.Text())
		}
	})
	stop := sync.OnceValue(func() int {
		if !strings.Contains(log.String(), "stopping") {
			cmd.Process.Signal(syscall.SIGTERM) //nolint:errcheck // the exit code tells
		}
		reading.Wait()
		cmd.Wait() //nolint:errcheck // likewise
		return cmd.ProcessState.ExitCode()
	})
	t.Cleanup(func() { stop(); silentOn(t, "postrider relay", log.String()) })
	return reloadable{running{&log, stop}, cmd.Process, file}
}

func (r reloadable) signal(t *testing.T, s os.Signal) {
	t.Helper()
	if err := r.process.Signal(s); err != nil {
		t.Fatal(err)
	}
}

// reload replaces the configuration, and checks what the relay logs about it.
func (r reloadable) reload(t *testing.T, text string, wants ...string) {
	t.Helper()
	before := len(r.errors.String())
	writeFile(t, r.file, text)
	r.signal(t, syscall.SIGHUP)
	eventually(t, func() bool { return strings.Contains(r.errors.String()[before:], ` reloaded"`) }, r.errors.String)
	contains(t, r.errors.String()[before:], wants...)
}

func yamlEntry(name, url string) string { return fmt.Sprintf("- name: %s\n  url: %q\n", name, url) }

func awaitEvents(t *testing.T, r reloadable, file string, n int) {
	t.Helper()
	eventually(t, func() bool { text, _ := os.ReadFile(file); return len(lines(string(text))) == n }, r.errors.String)
}

func TestReload_AddsChangesAndRemoves(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, shop database) {
		const leases = "SELECT instance FROM outbox_relay"
		shop, tenant, dir := shop.migrated(t), newFileDB(t).migrated(t), t.TempDir()
		out := func(name string) string { return filepath.Join(dir, name) }
		write := func(d database) { must(t, d.env(), "write", "--topic", "t", "--payload", "x") }
		databases, brokers := "databases:\n"+yamlEntry("shop", shop.url), "brokers:\n"+yamlEntry("default", "file:"+out("first"))
		r := startReloadable(t, putFile(t, dir, "postrider.yaml", databases+brokers))
		write(shop)
		awaitEvents(t, r, out("first"), 1)
		lease, page := shop.texts(t, leases), "http://"+adminAddress(t, r.running)

		write(tenant)
		r.reload(t, databases+yamlEntry("tenant", tenant.url)+yamlEntry("down", "postgres://app:"+canary+"@"+closedPort(t)+"/"+canary)+
			brokers+yamlEntry("extra", "file:"+out("extra"))+"routes: [{database: tenant, broker: extra}, {topic: '*'}]\nrelay: {lease: 30s}\n",
			`"database added" database=tenant`, `"broker added" broker=extra`, "routes changed", `need a restart" settings=relay.lease`)
		awaitEvents(t, r, out("extra"), 1)
		r.waitFor(t, "database unreachable")
		answers(t, page+"/metrics", `outbox_database_up{database="down"} 0`)
		answers(t, page+"/api/events?database=tenant&state=delivered", `"topic":"t"`)
		answers(t, page+"/readyz", "ok")

		brokers = "brokers:\n" + yamlEntry("default", "file:"+out("second"))
		r.reload(t, databases+brokers, `"database removed" database=tenant`, `"broker changed" broker=default`)
		write(shop)
		awaitEvents(t, r, out("second"), 1)
		if now := shop.texts(t, leases); len(now) != 1 || !slices.Equal(now, lease) || len(tenant.texts(t, leases)) > 0 {
			t.Errorf("the lease was %v and is %v; the removed database has %v", lease, now, tenant.texts(t, leases))
		}
		for _, path := range []string{"/metrics", "/api/session", "/api/status", "/api/routing"} {
			if code, text := get(t, page+path); code != http.StatusOK || strings.Contains(text, `"tenant"`) || strings.Contains(text, `"extra"`) {
				t.Errorf("%s: %d\n%s", path, code, text)
			}
		}

		r.reload(t, databases+"  batch: 10\n"+brokers, `"database changed" database=shop`)
		write(shop)
		awaitEvents(t, r, out("second"), 2)
		r.reload(t, "databases:\n"+yamlEntry("down", "postgres://app@"+closedPort(t)+"/d")+brokers, `"database removed" database=shop`)
		answers(t, page+"/readyz", `"down" not reached yet`)
		r.mustStop(t)
	})
}

func TestReload_ABadFileChangesNothing(t *testing.T) {
	t.Parallel()
	d, dir := newFileDB(t).migrated(t), t.TempDir()
	out := filepath.Join(dir, "out")
	head := "databases:\n" + yamlEntry("shop", d.url) + "brokers:\n" + yamlEntry("default", "file:"+out)
	good := head + "routes:\n- destination: orders\n"
	r := startReloadable(t, putFile(t, dir, "postrider.yaml", good))
	metrics := "http://" + adminAddress(t, r.running) + "/metrics"
	answers(t, metrics, "\noutbox_config_last_reload_successful 1")
	for _, c := range []struct{ text, why string }{
		{"", "is empty"},
		{head, "all routes are gone"},
		{good[:len(good)-3], "ends within a line"},
		{good + "- [\n", "line "},
		{good + "- broker: missing\n", "no broker is named"},
		{head + yamlEntry("new", "nats://app:"+canary+"@"+closedPort(t)+"?colour=red") + "routes: []\n", "colour"},
	} {
		r.reload(t, c.text, "configuration not reloaded", c.why)
		answers(t, metrics, "\noutbox_config_last_reload_successful 0")
	}
	must(t, d.env(), "write", "--topic", "t", "--payload", "x")
	awaitEvents(t, r, out, 1)
	contains(t, readFile(t, out), `"orders"`)
	r.reload(t, good, "configuration reloaded")
	answers(t, metrics, "\noutbox_config_last_reload_successful 1")
	if r.mustStop(t); strings.Contains(r.errors.String(), ` changed"`) {
		t.Errorf("something was replaced:\n%s", r.errors)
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
	d, dir := newFileDB(t).migrated(t), t.TempDir()
	file := filepath.Join(dir, "postrider.yaml")
	text := func(broker string) string {
		return "databases:\n" + yamlEntry("shop", d.url) + "brokers:\n" + yamlEntry(broker, hook.URL+"?allow_private=true")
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
		check(os.Rename(putFile(t, dir, "next", text(broker)), file))
		r.signal(t, syscall.SIGHUP)
	}
	replace("early")
	_, err = io.WriteString(pipe, text("first"))
	check(err)
	check(pipe.Close())
	r.waitFor(t, `"broker added" broker=early`)

	for i := range 50 {
		replace(fmt.Sprint("b", i))
	}
	r.waitFor(t, `"broker added" broker=b49`)

	must(t, d.env(), "write", "--topic", "t", "--payload", "x")
	<-arrived
	r.signal(t, syscall.SIGTERM)
	r.waitFor(t, "stopping")
	replace("late")
	release()
	r.mustStop(t)
	if left := d.texts(t, "SELECT topic FROM outbox"); len(left) > 0 || strings.Contains(r.errors.String(), "level=ERROR") {
		t.Errorf("events left: %v\n%s", left, r.errors)
	}
}
