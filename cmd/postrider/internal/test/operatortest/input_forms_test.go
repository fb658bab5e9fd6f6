package operatortest

import (
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/conn/connstr"
	"github.com/postrider/postrider/internal/contract/naming"
)

// spelled fills the parts of a test database's URL into a form.
func spelled(t *testing.T, d clitest.Database, form string) string {
	t.Helper()
	u, err := url.Parse(d.URL)
	if err != nil {
		t.Fatal(err)
	}
	password, _ := u.User.Password()
	return strings.NewReplacer("<user>", u.User.Username(), "<password>", password, "<host>", u.Hostname(), "<port>", u.Port(),
		"<name>", strings.TrimPrefix(u.Path, "/"), "<file>", d.File()).Replace(form)
}

func TestInput_URLsOfOtherClientsReachTheDatabase(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		forms := []string{"file:<file>?connection_limit=1", "sqlite:///<file>", "jdbc:sqlite:<file>?journal_mode=WAL"}
		switch {
		case d.PG != nil:
			forms = []string{
				"postgresql://<user>:<password>@<host>:<port>/<name>?schema=public&pgbouncer=true&connection_limit=1",
				"jdbc:postgresql://<host>:<port>/<name>?user=<user>&password=<password>&prepareThreshold=0",
				"host=<host> port=<port> user=<user> password='<password>' dbname=<name>",
			}
		case d.MySQL != nil:
			forms = []string{
				"mysql2://<user>:<password>@<host>:<port>/<name>?pool=5",
				"jdbc:mariadb://<host>:<port>/<name>?user=<user>&password=<password>&useSSL=false&serverTimezone=UTC",
				"<user>:<password>@tcp(<host>:<port>)/<name>?parseTime=true",
			}
		}
		clitest.Must(t, nil, "migrate", "up", "--database", spelled(t, d, forms[0]))
		id := clitest.Must(t, []string{"DATABASE_URL=" + spelled(t, d, forms[1])}, "write", "--topic", "t", "--payload", "{}")
		clitest.Contains(t, clitest.Must(t, d.Env(), "status"), "pending 1")
		file := clitest.PutFile(t, t.TempDir(), "url", "\ufeff"+spelled(t, d, forms[2])+"\r\n")
		r := clitest.Program(t, []string{"POSTRIDER_LEASE=1m"}, "relay", "--once", "--log-format", "json", "--database", "@"+file, "--broker", "stdout")
		clitest.Contains(t, r.Out, strings.TrimSpace(id))
		clitest.Contains(t, r.Errors, "POSTRIDER_RELAY__LEASE")
		for _, line := range clitest.Lines(r.Errors) {
			if strings.Contains(line, "POSTRIDER_LEASE") && !json.Valid([]byte(line)) {
				t.Errorf("a note is not a line of the log: %s", line)
			}
		}
	})
}

func TestInput_AConnectionErrorLeadsWithItsCause(t *testing.T) {
	t.Parallel()
	text := spelled(t, clitest.NewPG(t), "postgres://<user>:<password>@<host>:<port>/no_such_database")
	r := clitest.Program(t, nil, "status", "--database", text)
	if strings.Contains(r.Errors, "TLS") || strings.Count(r.Errors, "does not exist") != 1 {
		t.Errorf("got %s", r.Errors)
	}
}

func TestInput_AURLInTheWrongPlaceShowsNoPassword(t *testing.T) {
	t.Parallel()
	text := "postgres://app:p@" + clitest.Canary + "@db/shop"
	for _, args := range [][]string{
		{text},
		{"status", text},
		{"status", "-database=" + text},
		{"status", "--config", text},
		{"status", "--database", "@" + text},
		{"config", "check", "--broker", text},
		{"status", "password=" + clitest.Canary},
	} {
		if r := clitest.Program(t, nil, args...); r.Code != clitest.ExitMistake { // program looks for the canary
			t.Errorf("%v: exit %d", args, r.Code)
		}
	}
}

func TestInput_PrintedIdentifiersAreAcceptedBack(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		clitest.Must(t, d.Env(), "migrate", "up")
		const first, second, third = "0190c8e2-0000-7000-8000-00000000000a", "0190c8e2-0000-7000-8000-00000000000b", "0190c8e2-0000-7000-8000-00000000000c"
		hash := naming.HashKey("order-17")
		clitest.Must(t, d.Env(), "write", "--topic", "t", "--payload", "{}", "--id", first, "--key", "order-17")
		clitest.Must(t, d.Env(), "write", "--topic", "t", "--payload", "{}", "--id", second, "--key", "other", "--at", "7d")
		only := func(want string, args ...string) {
			t.Helper()
			out := strings.ReplaceAll(clitest.Must(t, d.Env(), args...), "cancel --id "+want, "") // a hint repeats the id
			if !strings.Contains(out, want) || strings.Count(out, "0190c8e2") != 1 {
				t.Errorf("%v: want only %s in\n%s", args, want, out)
			}
		}
		only(first, "events", "--key", hash, "--since", "2020-01-01 18:00:00 UTC")
		only(first, "why", "--key", hash)
		only(second, "why", "…00000000000b")
		only(second, "events", "--state", "scheduled", "00000000000B")
		clitest.Complains(t, d.Env(), clitest.ExitMistake, []string{"matches several events"}, "events", "0190c8e2")
		clitest.Complains(t, d.Env(), clitest.ExitMistake, []string{"no event has an id"}, "events", "…ffffffffffff")

		clitest.Must(t, d.Env(), "relay", "--once", "--broker", "stdout:")
		only(first, "events", "--state", "delivered", "--key", hash)
		clitest.Must(t, d.Env(), "replay", "--key", hash, "--yes")
		only(first, "events", "...00000000000a")

		// A key that looks like a hash is taken literally.
		clitest.Must(t, d.Env(), "write", "--topic", "t", "--payload", "{}", "--id", third, "--key", hash)
		only(third, "events", "--key", hash)
	})
}

func TestInput_BrokerURLs(t *testing.T) {
	t.Parallel()
	env, file := clitest.NewFileDB(t).Env(), filepath.Join(t.TempDir(), "url")
	for _, text := range []string{
		"NATS://u:p/" + clitest.Canary + "@a:4222, nats://b:4222?max_age=7d", "kafka://a,kafka://b", "amqp://a,amqp://b", "valkey://a",
		"MQTT://a", "'https://a/hook'", "sql+jdbc:mariadb://a/bank?user=u&password=" + clitest.Canary + "&apply=credit&serverTimezone=UTC",
	} {
		clitest.WriteFile(t, file, "\ufeff"+text+"\r\n")
		for _, value := range []string{text, "@" + file} {
			clitest.Contains(t, clitest.Must(t, env, "config", "check", "--broker", value), "1 broker")
		}
	}
	clitest.Complains(t, env, clitest.ExitMistake, []string{"probably nats://"}, "config", "check", "--broker", "a:4222,b:4222")
	for _, option := range sqlinbox.Options() {
		clitest.Contains(t, fmt.Sprintf(" %s ", connstr.InboxParameters), " "+option+" ")
	}
}
