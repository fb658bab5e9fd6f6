package config

import (
	"os"
	"strings"
	"testing"
)

// loadNoting is load that also returns the notes.
func loadNoting(t *testing.T, text string, env ...string) (*Config, string) {
	t.Helper()
	var notes []string
	c, err := load(t, text, withEnv(env...), func(s *Sources) { s.Note = func(n Note) { notes = append(notes, n.Text) } })
	must(t, err)
	return c, strings.Join(notes, "\n")
}

func TestLoad_UsesTheVariablesOfOtherToolsLast(t *testing.T) {
	t.Parallel()
	const ambient = "DATABASE_URL=postgres://ambient/d"
	for _, c := range []struct{ file, env, url, note string }{
		{"", ambient + " PGHOST=h", "postgres://ambient/d", "in DATABASE_URL"},
		{"databases: [{retention: 7d}]", ambient, "postgres://ambient/d", "in DATABASE_URL"},
		{small, ambient, "sqlite:a.db", ""},
		{"", ambient + " POSTRIDER_DATABASE=sqlite:b.db", "sqlite:b.db", ""},
		{"", "PGHOST=h PGPORT=1 PGUSER=u PGPASSWORD=p@+ PGDATABASE=d", "postgres://u:p%40%2B@h:1/d", "in PGHOST, PGPORT"},
		{"", "PGSERVICE=s PGHOST=h", "postgres:///?service=s", "in PGSERVICE"},
		{"", "PGUSER=u PGDATA=/x", "", ""},
		{"", "DATABASE_URL=mongodb://h/d PGHOST=h", "", "DATABASE_URL is ignored"},
	} {
		cfg, notes := loadNoting(t, c.file, strings.Fields(c.env)...)
		url := ""
		if len(cfg.Databases) > 0 {
			url, _ = cfg.Databases[0].Connect()
		}
		if url != c.url || !strings.Contains(notes, c.note) || c.note == "" && notes != "" {
			t.Errorf("%s: URL %q, notes %q", c.env, url, notes)
		}
	}
}

func TestLoad_WarnsOfVariablesWithoutEffect(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"POSTRIDER_DATABASE_URL": "POSTRIDER_DATABASE", "POSTRIDER_DB": "POSTRIDER_DATABASE", "POSTRIDER_DATABSE": "POSTRIDER_DATABASE",
		"POSTRIDER_BROKERS": "POSTRIDER_BROKER", "postrider_config": "POSTRIDER_CONFIG", "POSTRIDER_LEASE": "POSTRIDER_RELAY__LEASE",
		"POSTRIDER_LOG_LEVEL": "POSTRIDER_LOG__LEVEL", "POSTRIDER_RETENTION": "POSTRIDER_DATABASES__0__RETENTION",
	} {
		if _, notes := loadNoting(t, small, name+"=hunter2"); notes != "the variable "+name+" has no effect (did you mean "+want+"?)" {
			t.Errorf("%s: %q", name, notes)
		}
	}
	_, notes := loadNoting(t, small+"log: {level: '${POSTRIDER_MINE}'}", "POSTRIDER_MINE=info", "POSTRIDER_RELAY__LEASE=1m",
		"POSTRIDER_SERVICE_HOST=10.0.0.1", "POSTRIDER_PORT=tcp://10.0.0.1:9464", "POSTRIDER_PORT_9464_TCP_ADDR=10.0.0.1")
	if notes != "" {
		t.Errorf("notes: %s", notes)
	}
}

func TestLoad_TakesTheSchemaFromTheURL(t *testing.T) {
	t.Parallel()
	c, notes := loadNoting(t, `databases: [{name: a, url: "postgresql://h/d?schema=sales", direct_url: "postgres://h/d"},
  {name: b, url: "jdbc:postgresql://h/d?currentSchema=sales", schema: mine}]`)
	if c.Databases[0].Schema != "sales" || c.Databases[1].Schema != "mine" || !strings.HasPrefix(notes, "databases[1].url: the schema in the URL is ignored") {
		t.Errorf("%+v, notes %q", c.Databases, notes)
	}
}

func TestLoad_ValuesAsTyped(t *testing.T) {
	t.Parallel()
	c, _ := loadNoting(t, "\ufeffdatabases:\r\n- {url: 'sqlite:a.db', retention: 0, dead_retention: 2 weeks, disk_budget: 1.5Gi}\r\nlog: {level: WARN}\r\n",
		`POSTRIDER_RELAY__LEASE="1m 30s"`, "POSTRIDER_RELAY__MEMORY=2mb", "POSTRIDER_ADMIN__LISTEN=off\r")
	d := c.Databases[0]
	got := strings.Join([]string{
		d.Retention.String(), d.DeadRetention.String(), d.DiskBudget.String(), c.Log.Level, c.Relay.Lease.String(), c.Relay.Memory.String(), c.Admin.Listen,
	}, " ")
	if got != "0s 336h 1536MiB warn 1m30s 2MB off" {
		t.Errorf("got %s", got)
	}
}

func TestLoad_FindsYml(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ file, lease, note string }{{"postrider.yml", "44s", ""}, {"postrider.yaml", "55s", "postrider.yml is ignored"}} {
		must(t, os.WriteFile(c.file, []byte("relay: {lease: "+c.lease+"}"), 0o600))
		var note string
		cfg, err := Load(Sources{Note: func(n Note) { note = n.Text }}, known)
		if err != nil || cfg.Relay.Lease.String() != c.lease || !strings.HasPrefix(note, c.note) {
			t.Errorf("%s: %+v, note %q, %v", c.file, cfg, note, err)
		}
	}
}

func TestLoad_NamesWhatPastingPutIntoTheFile(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"```yaml\nrelay: {}\n```":                  "line 1 is a Markdown code fence",
		"relay:\n\tlease: 30s":                     "line 2 is indented with a tab",
		"relay:\n  lease:\u00a030s\n  max_rate: 1": "line 2 has a non-breaking space",
	} {
		if _, err := load(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestLoad_SuggestsNoDistantVariable(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"POSTRIDER_VERSION", "POSTRIDER_HOME", "POSTRIDER_IMAGE_TAG"} {
		if _, notes := loadNoting(t, small, name+"=1"); notes != "the variable "+name+" has no effect" {
			t.Errorf("%s: %q", name, notes)
		}
	}
}

func TestLoad_AFlagReplacesAFieldWhoseVariableIsNotSet(t *testing.T) {
	t.Parallel()
	flags := func(s *Sources) { s.Database, s.Broker, s.Prefix = "sqlite:a.db", "stdout:", "mine" }
	c, err := load(t, `databases: [{url: "${A}", direct_url: "${B}", prefix: "${C}"}]
brokers: [{url: "${D}", options: {token: "${E}"}, tls: {ca_file: "${F}"}}]`, flags)
	if err != nil || c.Databases[0].URL != "sqlite:a.db" || c.Databases[0].Prefix != "mine" || c.Brokers[0].URL != "stdout:" {
		t.Errorf("%+v, %v", c, err)
	}
	for _, text := range []string{`databases: [{table: "${A}"}]`, `brokers: [{name: other, url: "${A}"}]`, `brokers: [{name: "${A}"}]`} {
		if _, err := load(t, text, flags); err == nil || !strings.Contains(err.Error(), "the variable A is not set") {
			t.Errorf("%s: %v", text, err)
		}
	}
	_, err = load(t, `databases: [{url: "${A}"}]`, func(s *Sources) { s.Database = "nonsense" })
	if err == nil || !strings.Contains(err.Error(), "databases[0].url: not a URL") {
		t.Errorf("a malformed flag: %v", err)
	}
}

func TestLoad_RefusesAURLAsTheNameOfAFile(t *testing.T) {
	t.Parallel()
	_, err := load(t, `admin: {token_file: "postgres://u:hunter2@h/d"}`)
	if err == nil || !strings.Contains(err.Error(), "is a URL") || strings.Contains(err.Error(), "hunter2") {
		t.Error(err)
	}
}

// An unfilled variable of a Compose file or a Helm chart must not turn the history off.
func TestLoad_AnEmptyDurationIsTheDefault(t *testing.T) {
	t.Parallel()
	c, _ := loadNoting(t, "databases: [{url: 'sqlite:a.db', linger: '${UNFILLED}'}]\nbrokers: [{url: 'stdout:'}]\n",
		"UNFILLED=", "POSTRIDER_DATABASES__0__RETENTION=")
	if d := c.Databases[0]; d.Retention.String() != "24h" || d.Linger.String() != "25ms" || d.LingerIsSet() {
		t.Errorf("retention %v, linger %v", d.Retention, d.Linger)
	}
}

func TestLoad_ALingerIsSetEvenToItsDefault(t *testing.T) {
	t.Parallel()
	c, _ := loadNoting(t, "databases: [{url: 'sqlite:a.db'}]\nbrokers: [{url: 'stdout:'}]\n", "POSTRIDER_DATABASES__0__LINGER=25ms")
	if text, err := c.Redacted().YAML(); err != nil || !c.Databases[0].LingerIsSet() || !strings.Contains(string(text), "linger: 25ms") {
		t.Errorf("the linger is not set: %v\n%s", err, text)
	}
}
