package relaycmd

import (
	"cmp"
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/internal/test/vectors"
)

// withParameter returns the database with one more parameter in its URL, unless the value is empty.
func withParameter(d clitest.Database, name, value string) clitest.Database {
	if value != "" {
		base, query, _ := strings.Cut(d.URL, "?")
		d.URL = base + "?" + strings.TrimPrefix(query+"&"+name+"="+url.QueryEscape(value), "&")
	}
	return d
}

// finish stops the relay, and returns its log and whether it exited with 0.
func (c child) finish() (log string, fine bool) {
	_ = c.stdin.Close()
	text, _ := io.ReadAll(c.stderr)
	return string(text), c.Wait() == nil
}

func wantVerdict(t *testing.T, of, want, output string, fine bool) {
	t.Helper()
	got := "fail"
	switch namesSetting := strings.Contains(output, "postrider.schema in Spring"); {
	case fine && namesSetting:
		got = "warn"
	case fine:
		got = "accept"
	case namesSetting:
		got = "refuse"
	}
	if got != want {
		t.Fatalf("%s: %s, want %s\n%s", of, got, want, output)
	}
}

func TestSchemaChoice_Vectors(t *testing.T) {
	t.Parallel()
	for _, c := range vectors.Load[vectors.SchemaCase](t, "schemas.json") {
		t.Run(c.Name, func(t *testing.T) {
			if c.Name != "two services" && c.Name != "only the URL has a schema" {
				tier.Full(t)
			}
			t.Parallel()
			d := clitest.NewPG(t)
			d.Exec(t, "CREATE SCHEMA shop; CREATE SCHEMA billing")
			for _, schema := range c.Outboxes {
				clitest.Must(t, d.Env(), "migrate", "up", "--schema", schema)
			}
			write := func() { clitest.Must(t, d.Env(), "write", "--schema", c.Reads, "--topic", "t", "--payload", "awaited") }
			if c.Used {
				write()
			}
			stopOther := func() {}
			if c.OtherRelay != "" {
				other := startChild(t, withParameter(d, "search_path", c.OtherRelay).Env()...)
				stopOther = func() { other.finish() }
				defer stopOther()
				testutil.Eventually(t, "the other relay's lease", func() bool { return len(d.Texts(t, "SELECT instance FROM outbox_relay")) == 1 })
			}
			application := withParameter(d, "search_path", c.SearchPath)
			env := withParameter(application, "schema", c.URLSchema).Env()

			r := clitest.Program(t, env, "relay", "--once", "--broker", "stdout:", "--schema", c.RelaySchema)
			wantVerdict(t, "command", c.Command, r.Shown(), r.Code == clitest.ExitFine)

			own := startChildWith(t, []string{"--schema", c.RelaySchema, "--writer-schema", c.Writes}, env...)
			if own.line() == "ready\n" {
				stopOther()
				write()
				clitest.Contains(t, own.line(), "awaited")
			}
			log, fine := own.finish()
			wantVerdict(t, "library", c.Library, log, fine)

			r = clitest.Program(t, application.Env(), "migrate", "up", "--schema", c.Schema)
			wantVerdict(t, "migration", c.Migration, r.Shown(), r.Code == clitest.ExitFine)
			clitest.Must(t, application.Env(), "status", "--schema", c.Schema) // an operator is never refused
		})
	}
}

func TestRelayChild_PrefersAFileWithSeveralDatabases(t *testing.T) {
	t.Parallel()
	north, south := clitest.NewFileDB(t), clitest.NewFileDB(t)
	for prefix, d := range map[string]clitest.Database{"app": north, "own": south} {
		clitest.Must(t, d.Env(), "migrate", "up", "--prefix", prefix)
		clitest.Must(t, d.Env(), "write", "--prefix", prefix, "--topic", "t", "--payload", "in "+prefix)
	}
	file := clitest.PutFile(t, t.TempDir(), "relay.yaml", fmt.Sprintf("databases: [{name: north, url: %q}, {name: south, url: %q, prefix: own}]", north.URL, south.URL))
	c := startChildWith(t, []string{"--config", file, "--prefix", "app", "--table", "app"}, north.Env()...)
	clitest.Contains(t, c.line()+c.line()+c.line(), "ready", "in app", "in own")
	log, _ := c.finish()
	clitest.Contains(t, log, "using the file's databases")
}

func TestDoctor_NamesAnotherOutboxWithoutARelay(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		other, name := []string{"--prefix", "other"}, "other"
		if d.PG != nil {
			d.Exec(t, "CREATE SCHEMA shop")
			other, name = []string{"--schema", "shop"}, "shop.outbox"
		}
		expect := func(when, finding string) {
			t.Helper()
			out := clitest.Program(t, d.Env(), "doctor").Shown()
			if strings.Contains(out, "(outboxes)") != (finding != "") || !strings.Contains(out, finding) {
				t.Fatalf("%s, want %s:\n%s", when, cmp.Or(finding, "no finding"), out)
			}
		}
		d.Migrated(t).Exec(t, "CREATE TABLE mail_relay (host text)")
		clitest.Must(t, d.Env(), "write", "--topic", "t", "--payload", "{}")
		clitest.Must(t, d.Env(), append(other, "migrate", "up")...)
		expect("while it is empty", "")

		clitest.Must(t, d.Env(), append(other, "write", "--topic", "t", "--payload", "{}")...)
		finding := name + ", has no relay, and waiting events: 1"
		expect("with an event", finding)

		clitest.Must(t, d.Env(), append(other, "pause", "--topic", "t")...)
		c := startChildWith(t, other, d.Env()...)
		testutil.Eventually(t, "a renewal", func() bool { return len(d.Texts(t, "SELECT instance FROM "+name+"_relay WHERE beat > 0")) == 1 })
		expect("with a relay", "")

		testutil.Must(t, c.Process.Kill())
		c.finish()
		d.Exec(t, "UPDATE "+name+"_relay SET beat = beat - 2 * 3600000")
		expect("an hour after its crash", finding)
	})
}

func TestDoctor_EstimatesAnOutboxThatItCannotRead(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t).Migrated(t)
	d.Exec(t, "CREATE SCHEMA shop; INSERT INTO outbox (topic) VALUES ('t'); ANALYZE outbox")
	clitest.Must(t, d.Env(), "migrate", "up", "--schema", "shop")
	d.Exec(t, clitest.Must(t, nil, "grants", "--schema", "shop", "--relay", "pg_monitor"))
	out := clitest.Program(t, withParameter(d, "role", "pg_monitor").Env(), "doctor", "--schema", "shop").Shown()
	clitest.Contains(t, out, "public.outbox, cannot be read, but its statistics show no relay")
}
