package cli

import (
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/internal/conn/connstr"
	"github.com/postrider/postrider/relay"
)

// spelled fills the parts of a test database's URL into a form.
func spelled(t *testing.T, d database, form string) string {
	t.Helper()
	u, err := url.Parse(d.url)
	if err != nil {
		t.Fatal(err)
	}
	password, _ := u.User.Password()
	return strings.NewReplacer("<user>", u.User.Username(), "<password>", password, "<host>", u.Hostname(), "<port>", u.Port(),
		"<name>", strings.TrimPrefix(u.Path, "/"), "<file>", d.file()).Replace(form)
}

func TestInput_URLsOfOtherClientsReachTheDatabase(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		forms := []string{"file:<file>?connection_limit=1", "sqlite:///<file>", "jdbc:sqlite:<file>?journal_mode=WAL"}
		switch {
		case d.pg != nil:
			forms = []string{
				"postgresql://<user>:<password>@<host>:<port>/<name>?schema=public&pgbouncer=true&connection_limit=1",
				"jdbc:postgresql://<host>:<port>/<name>?user=<user>&password=<password>&prepareThreshold=0",
				"host=<host> port=<port> user=<user> password='<password>' dbname=<name>",
			}
		case d.my != nil:
			forms = []string{
				"mysql2://<user>:<password>@<host>:<port>/<name>?pool=5",
				"jdbc:mariadb://<host>:<port>/<name>?user=<user>&password=<password>&useSSL=false&serverTimezone=UTC",
				"<user>:<password>@tcp(<host>:<port>)/<name>?parseTime=true",
			}
		}
		must(t, nil, "migrate", "up", "--database", spelled(t, d, forms[0]))
		id := must(t, []string{"DATABASE_URL=" + spelled(t, d, forms[1])}, "write", "--topic", "t", "--payload", "{}")
		contains(t, must(t, d.env(), "status"), "pending 1")
		file := putFile(t, t.TempDir(), "url", "\ufeff"+spelled(t, d, forms[2])+"\r\n")
		r := program(t, []string{"POSTRIDER_LEASE=1m"}, "relay", "--once", "--log-format", "json", "--database", "@"+file, "--broker", "stdout")
		contains(t, r.out, strings.TrimSpace(id))
		contains(t, r.errors, "POSTRIDER_RELAY__LEASE")
		for _, line := range lines(r.errors) {
			if strings.Contains(line, "POSTRIDER_LEASE") && !json.Valid([]byte(line)) {
				t.Errorf("a note is not a line of the log: %s", line)
			}
		}
	})
}

func TestInput_AConnectionErrorLeadsWithItsCause(t *testing.T) {
	t.Parallel()
	text := spelled(t, newPG(t), "postgres://<user>:<password>@<host>:<port>/no_such_database")
	r := program(t, nil, "status", "--database", text)
	if strings.Contains(r.errors, "TLS") || strings.Count(r.errors, "does not exist") != 1 {
		t.Errorf("got %s", r.errors)
	}
}

func TestInput_AURLInTheWrongPlaceShowsNoPassword(t *testing.T) {
	t.Parallel()
	text := "postgres://app:p@" + canary + "@db/shop"
	for _, args := range [][]string{
		{text},
		{"status", text},
		{"status", "-database=" + text},
		{"status", "--config", text},
		{"status", "--database", "@" + text},
		{"config", "check", "--broker", text},
		{"status", "password=" + canary},
	} {
		if r := program(t, nil, args...); r.code != exitMistake { // program looks for the canary
			t.Errorf("%v: exit %d", args, r.code)
		}
	}
}

func TestInput_PrintedIdentifiersAreAcceptedBack(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		must(t, d.env(), "migrate", "up")
		const first, second, third = "0190c8e2-0000-7000-8000-00000000000a", "0190c8e2-0000-7000-8000-00000000000b", "0190c8e2-0000-7000-8000-00000000000c"
		hash := relay.HashKey("order-17")
		must(t, d.env(), "write", "--topic", "t", "--payload", "{}", "--id", first, "--key", "order-17")
		must(t, d.env(), "write", "--topic", "t", "--payload", "{}", "--id", second, "--key", "other", "--at", "7d")
		only := func(want string, args ...string) {
			t.Helper()
			out := strings.ReplaceAll(must(t, d.env(), args...), "cancel --id "+want, "") // a hint repeats the id
			if !strings.Contains(out, want) || strings.Count(out, "0190c8e2") != 1 {
				t.Errorf("%v: want only %s in\n%s", args, want, out)
			}
		}
		only(first, "events", "--key", hash, "--since", "2020-01-01 18:00:00 UTC")
		only(first, "why", "--key", hash)
		only(second, "why", "…00000000000b")
		only(second, "events", "--state", "scheduled", "00000000000B")
		complains(t, d.env(), exitMistake, []string{"matches several events"}, "events", "0190c8e2")
		complains(t, d.env(), exitMistake, []string{"no event has an id"}, "events", "…ffffffffffff")

		must(t, d.env(), "relay", "--once", "--broker", "stdout:")
		only(first, "events", "--state", "delivered", "--key", hash)
		must(t, d.env(), "replay", "--key", hash, "--yes")
		only(first, "events", "...00000000000a")

		// A key that looks like a hash is taken literally.
		must(t, d.env(), "write", "--topic", "t", "--payload", "{}", "--id", third, "--key", hash)
		only(third, "events", "--key", hash)
	})
}

func TestInput_EveryDurationFlagTakesDays(t *testing.T) {
	t.Parallel()
	checked := 0
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		for word := range strings.FieldsSeq(cmd.Flags().FlagUsages()) {
			if f := cmd.Flags().Lookup(strings.TrimPrefix(word, "--")); f != nil && f.Value.Type() == "duration" {
				checked++
				if err := f.Value.Set("7d"); err != nil || !strings.HasPrefix(f.Value.String(), "168h") {
					t.Errorf("%s --%s 7d: %s, %v", cmd.CommandPath(), f.Name, f.Value, err)
				}
			}
		}
		for _, child := range cmd.Commands() {
			walk(child)
		}
	}
	walk(commandTree())
	if checked < 6 {
		t.Errorf("found only %d duration flags", checked)
	}
}

func TestInput_BrokerURLs(t *testing.T) {
	t.Parallel()
	env, file := newFileDB(t).env(), filepath.Join(t.TempDir(), "url")
	for _, text := range []string{
		"NATS://u:p/" + canary + "@a:4222, nats://b:4222?max_age=7d", "kafka://a,kafka://b", "amqp://a,amqp://b", "valkey://a",
		"MQTT://a", "'https://a/hook'", "sql+jdbc:mariadb://a/bank?user=u&password=" + canary + "&apply=credit&serverTimezone=UTC",
	} {
		writeFile(t, file, "\ufeff"+text+"\r\n")
		for _, value := range []string{text, "@" + file} {
			contains(t, must(t, env, "config", "check", "--broker", value), "1 broker")
		}
	}
	complains(t, env, exitMistake, []string{"probably nats://"}, "config", "check", "--broker", "a:4222,b:4222")
	for _, option := range sqlinbox.Options() {
		contains(t, fmt.Sprintf(" %s ", connstr.InboxParameters), " "+option+" ")
	}
}
