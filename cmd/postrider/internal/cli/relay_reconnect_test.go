package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

// issueLogin creates a login, runs the SQL that grants returns for it, and puts its URL into a
// file. The result drops the login and leaves its sessions open.
func (d database) issueLogin(t *testing.T, file, scheme string, grants func(user string) string) (drop func()) {
	t.Helper()
	var user, revoke string
	if d.pg != nil {
		user, revoke = d.pg.Role(t, ""), "DROP OWNED BY %[1]s; DROP ROLE %[1]s"
	} else {
		user, revoke = d.my.User(t), "REVOKE ALL, GRANT OPTION FROM %s"
	}
	d.exec(t, grants(user))
	writeFile(t, file+".new", scheme+testenv.As(t, d.url, user))
	if err := os.Rename(file+".new", file); err != nil {
		t.Fatal(err)
	}
	return func() { d.exec(t, fmt.Sprintf(revoke, user)) }
}

// awaitRows waits until a table has n rows.
func (d database) awaitRows(t *testing.T, r running, table string, n int) {
	t.Helper()
	db := d.connect(t)
	defer db.Close()
	eventually(t, func() bool { return valueOf(t, db, "SELECT count(*) FROM "+table) == fmt.Sprint(n) }, r.errors.String)
}

func TestRelay_FollowsARotatedLogin(t *testing.T) {
	t.Parallel()
	eachServer(t, func(t *testing.T, d database) { followsLogin(t, d, "outbox", "", "") })
}

func TestRelay_FollowsARotatedLoginInEachMode(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, test := range map[string]func(*testing.T, database){
		"competing": func(t *testing.T, d database) { followsLogin(t, d, "outbox", "claim: competing", "") },
		"adopted": func(t *testing.T, d database) {
			d.exec(t, "CREATE TABLE events (id serial PRIMARY KEY, topic varchar(20) NOT NULL, payload text)")
			followsLogin(t, d, "events", "table: events, columns: {id: id, topic: topic, payload: payload, sent: {as: delete}}", "")
		},
		"resolve": func(t *testing.T, d database) {
			asked := "id = ANY($1)"
			if d.my != nil {
				asked = "JSON_CONTAINS(?, CAST(id AS CHAR))"
			}
			followsLogin(t, d, "outbox", "", `resolve: "SELECT id, payload FROM outbox WHERE `+asked+`"`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachServer(t, test)
		})
	}
	t.Run("schemas", func(t *testing.T) {
		t.Parallel()
		d := newPG(t)
		d.exec(t, "CREATE SCHEMA tenant_a")
		followsLogin(t, d, "tenant_a.outbox", `schema: "tenant_*"`, "")
	})
}

// followsLogin checks that the relay and its web page work before and after a rotation.
func followsLogin(t *testing.T, d database, table, settings, route string) {
	t.Helper()
	dir := t.TempDir()
	file, out := filepath.Join(dir, "url"), filepath.Join(dir, "out")
	configured := "POSTRIDER_CONFIG=" + putFile(t, dir, "postrider.yaml",
		fmt.Sprintf("databases: [{name: shop, %s}]\nbrokers: [{url: %q}]\nroutes: [{%s}]", settings, "file:"+out, route))
	owner := append(d.env(), configured)
	must(t, owner, "migrate", "up")
	grants := func(user string) string { return must(t, owner, "grants", "--relay", user) }
	drop := d.issueLogin(t, file, "", grants)
	r := startRelay(t, []string{configured, "POSTRIDER_DATABASE=@" + file})
	works := func(events int) {
		d.exec(t, "INSERT INTO "+table+" (topic, payload) VALUES ('t', '{}')")
		d.awaitRows(t, r, table, 0)
		if got := len(lines(readFile(t, out))); got != events {
			t.Errorf("%d deliveries, want %d", got, events)
		}
		answers(t, "http://"+adminAddress(t, r)+"/api/counts?database=shop", `"delivered":`)
	}
	works(1)
	d.issueLogin(t, file, "", grants)
	drop()
	works(2)
	r.mustStop(t)
}

// The settle is the first statement to meet the rotation, and must not blame the history.
func TestStores_KeepTheHistoryOverARotatedLogin(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachServer(t, func(t *testing.T, d database) {
		file := filepath.Join(t.TempDir(), "url")
		grants := func(user string) string { return must(t, d.env(), "grants", "--relay", user) }
		drop := d.migrated(t).issueLogin(t, file, "", grants)
		must(t, d.env(), "write", "--topic", "t", "--payload", "{}")
		store, err := plugins.NewStore(config.Database{URLFile: file, Retention: config.Duration(time.Hour)}, plugins.StoreOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		if _, err := store.Open(t.Context()); err != nil {
			t.Fatal(err)
		}
		fetched, err := store.Fetch(t.Context(), relay.FetchQuery{Rows: 1, Bytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		d.issueLogin(t, file, "", grants)
		drop()
		eventually(t, func() bool {
			_, err = store.Settle(t.Context(), relay.Settlement{Delivered: []relay.Ref{fetched.Rows[0].Ref}})
			return err == nil
		}, func() string { return err.Error() })
		if n := valueOf(t, d.connect(t), "SELECT count(*) FROM outbox_delivered"); n != "1" {
			t.Errorf("%s events in the history, want 1", n)
		}
	})
}

func TestRelay_FollowsARotatedLoginOfASQLInbox(t *testing.T) {
	t.Parallel()
	eachServer(t, func(t *testing.T, inbox database) {
		source, file := newFileDB(t).migrated(t), filepath.Join(t.TempDir(), "url")
		grants := func(user string) string { return "GRANT INSERT ON inbox TO " + user }
		drop := inbox.migrated(t).issueLogin(t, file, "sql+", grants)
		path := putFile(t, t.TempDir(), "postrider.yaml", fmt.Sprintf("brokers: [{url_file: %q, options: {record_only: true}}]", file))
		must(t, source.env(), "config", "check", "--config", path)
		r := startRelay(t, source.env(), "--config", path)
		must(t, source.env(), "write", "--topic", "t", "--payload", "{}")
		inbox.awaitRows(t, r, "inbox", 1)
		inbox.issueLogin(t, file, "sql+", grants)
		drop()
		must(t, source.env(), "write", "--topic", "t", "--payload", "{}")
		inbox.awaitRows(t, r, "inbox", 2)
	})
}

func TestRelay_ServesOneDatabaseWhileAnotherIsBroken(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, broken database) {
		good := newFileDB(t).migrated(t)
		env := []string{"POSTRIDER_BROKER=stdout:", "POSTRIDER_CONFIG=" + putFile(t, t.TempDir(), "postrider.yaml",
			fmt.Sprintf("databases: [{name: broken, url: %q}, {name: good, url: %q}]", broken.url, good.url))}
		write := func(d database) { must(t, d.env(), "write", "--topic", "t", "--payload", "{}") }

		write(good)
		contains(t, fails(t, env, "relay", "--once"), "delivered 1 event\n", `database "broken"`, "migrate up")
		contains(t, program(t, env, "status").shown(), "good", "broken", "migrate up")

		r := startRelay(t, env)
		r.waitFor(t, "database: misconfigured")
		write(good)
		good.awaitRows(t, r, "outbox", 0)
		admin := "http://" + adminAddress(t, r)
		answers(t, admin+"/readyz", "ok")
		answers(t, admin+"/metrics", `_up{database="broken"} 0`)

		write(broken.migrated(t))
		broken.awaitRows(t, r, "outbox", 0)
		r.mustStop(t)
		if n := strings.Count(r.errors.String(), "database opened"); n != 2 {
			t.Errorf("%d databases opened:\n%s", n, r.errors)
		}
	})
}
