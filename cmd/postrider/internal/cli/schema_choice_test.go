package cli

import (
	"cmp"
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/internal/test/vectors"
)

// withParameter returns the database with one more parameter in its URL, unless the value is empty.
func (d database) withParameter(name, value string) database {
	if value != "" {
		base, query, _ := strings.Cut(d.url, "?")
		d.url = base + "?" + strings.TrimPrefix(query+"&"+name+"="+url.QueryEscape(value), "&")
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
			d := newPG(t)
			d.exec(t, "CREATE SCHEMA shop; CREATE SCHEMA billing")
			for _, schema := range c.Outboxes {
				must(t, d.env(), "migrate", "up", "--schema", schema)
			}
			write := func() { must(t, d.env(), "write", "--schema", c.Reads, "--topic", "t", "--payload", "awaited") }
			if c.Used {
				write()
			}
			stopOther := func() {}
			if c.OtherRelay != "" {
				other := startChild(t, d.withParameter("search_path", c.OtherRelay).env()...)
				stopOther = func() { other.finish() }
				defer stopOther()
				testutil.Eventually(t, "the other relay's lease", func() bool { return len(d.texts(t, "SELECT instance FROM outbox_relay")) == 1 })
			}
			application := d.withParameter("search_path", c.SearchPath)
			env := application.withParameter("schema", c.URLSchema).env()

			r := program(t, env, "relay", "--once", "--broker", "stdout:", "--schema", c.RelaySchema)
			wantVerdict(t, "command", c.Command, r.shown(), r.code == exitFine)

			own := startChildWith(t, []string{"--schema", c.RelaySchema, "--writer-schema", c.Writes}, env...)
			if own.line() == "ready\n" {
				stopOther()
				write()
				contains(t, own.line(), "awaited")
			}
			log, fine := own.finish()
			wantVerdict(t, "library", c.Library, log, fine)

			r = program(t, application.env(), "migrate", "up", "--schema", c.Schema)
			wantVerdict(t, "migration", c.Migration, r.shown(), r.code == exitFine)
			must(t, application.env(), "status", "--schema", c.Schema) // an operator is never refused
		})
	}
}

func TestRelayChild_PrefersAFileWithSeveralDatabases(t *testing.T) {
	t.Parallel()
	north, south := newFileDB(t), newFileDB(t)
	for prefix, d := range map[string]database{"app": north, "own": south} {
		must(t, d.env(), "migrate", "up", "--prefix", prefix)
		must(t, d.env(), "write", "--prefix", prefix, "--topic", "t", "--payload", "in "+prefix)
	}
	file := putFile(t, t.TempDir(), "relay.yaml", fmt.Sprintf("databases: [{name: north, url: %q}, {name: south, url: %q, prefix: own}]", north.url, south.url))
	c := startChildWith(t, []string{"--config", file, "--prefix", "app", "--table", "app"}, north.env()...)
	contains(t, c.line()+c.line()+c.line(), "ready", "in app", "in own")
	log, _ := c.finish()
	contains(t, log, "using the file's databases")
}

func TestDoctor_NamesAnotherOutboxWithoutARelay(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		other, name := []string{"--prefix", "other"}, "other"
		if d.pg != nil {
			d.exec(t, "CREATE SCHEMA shop")
			other, name = []string{"--schema", "shop"}, "shop.outbox"
		}
		expect := func(when, finding string) {
			t.Helper()
			out := program(t, d.env(), "doctor").shown()
			if strings.Contains(out, "(outboxes)") != (finding != "") || !strings.Contains(out, finding) {
				t.Fatalf("%s, want %s:\n%s", when, cmp.Or(finding, "no finding"), out)
			}
		}
		d.migrated(t).exec(t, "CREATE TABLE mail_relay (host text)")
		must(t, d.env(), "write", "--topic", "t", "--payload", "{}")
		must(t, d.env(), append(other, "migrate", "up")...)
		expect("while it is empty", "")

		must(t, d.env(), append(other, "write", "--topic", "t", "--payload", "{}")...)
		finding := name + ", has no relay, and waiting events: 1"
		expect("with an event", finding)

		must(t, d.env(), append(other, "pause", "--topic", "t")...)
		c := startChildWith(t, other, d.env()...)
		testutil.Eventually(t, "a renewal", func() bool { return len(d.texts(t, "SELECT instance FROM "+name+"_relay WHERE beat > 0")) == 1 })
		expect("with a relay", "")

		testutil.Must(t, c.Process.Kill())
		c.finish()
		d.exec(t, "UPDATE "+name+"_relay SET beat = beat - 2 * 3600000")
		expect("an hour after its crash", finding)
	})
}

func TestDoctor_EstimatesAnOutboxThatItCannotRead(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t).migrated(t)
	d.exec(t, "CREATE SCHEMA shop; INSERT INTO outbox (topic) VALUES ('t'); ANALYZE outbox")
	must(t, d.env(), "migrate", "up", "--schema", "shop")
	d.exec(t, must(t, nil, "grants", "--schema", "shop", "--relay", "pg_monitor"))
	out := program(t, d.withParameter("role", "pg_monitor").env(), "doctor", "--schema", "shop").shown()
	contains(t, out, "public.outbox, cannot be read, but its statistics show no relay")
}
