package relaytest

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

// featureUse is how a user asks for a feature: by a setting of the database or of the route, by
// naming the database as a broker, or by a command.
type featureUse struct {
	database, route, command string
	asBroker                 bool
}

// featureUses has an entry for each row of the manual's table of features.
var featureUses = map[string]featureUse{
	"branches":         {route: "branches: [{name: a}]"},
	"read: tail":       {database: "read: tail"},
	"columns":          {database: "columns: debezium, table: events"},
	"capture":          {database: "capture: [{table: theirs, topic: topic, payload: payload}]"},
	"schema: tenant_*": {database: `schema: "tenant_*"`},
	"resolve":          {route: "resolve: SELECT 1"},
	"claim: competing": {database: "claim: competing"},
	"disk_budget":      {database: "disk_budget: 1GiB"},
	"max_connections":  {database: "max_connections: 8"},
	"aws_iam":          {database: "aws_iam: true, aws_region: eu-west-1"},
	"sql+URL":          {asBroker: true},
	"migrate print":    {command: "migrate print"},
	"grants":           {command: "grants --writer app"},
}

// askFor runs the command that accepts or refuses the features together. None of them connects.
func askFor(t *testing.T, url string, features ...string) clitest.Result {
	t.Helper()
	database, route, broker, command := fmt.Sprintf("url: %q", url), "topic: orders", "stdout:", "config check"
	for _, name := range features {
		switch use := featureUses[name]; {
		case use.database != "":
			database += ", " + use.database
		case use.route != "":
			route += ", " + use.route
		case use.asBroker:
			broker = "sql+" + url
		default:
			command = use.command
		}
	}
	text := fmt.Sprintf("databases: [{%s}]\nroutes: [{%s}]\nbrokers: [{url: %q}]\n", database, route, broker)
	return clitest.Program(t, []string{"POSTRIDER_CONFIG=" + clitest.PutFile(t, t.TempDir(), "postrider.yaml", text)}, strings.Fields(command)...)
}

func TestManual_TheTableOfFeaturesIsWhatTheCommandAccepts(t *testing.T) {
	t.Parallel()
	page := clitest.Shipped(t, "docs/limits.md")
	clitest.Contains(t, page, "| Feature | PostgreSQL | MySQL, MariaDB | SQLite | MongoDB | Not together with |")
	const server = "://app@127.0.0.1:1/shop"
	urls := []string{"postgres" + server, "mysql" + server, "sqlite:" + t.TempDir() + "/app.db", "mongodb://127.0.0.1:1/shop"}
	if len(plugins.Databases) != len(urls) {
		t.Errorf("the table has %d of %d databases", len(urls), len(plugins.Databases))
	}
	rows := map[string][]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| \\[.*?, `(.*?)` \\|(.*)\\|$").FindAllStringSubmatch(page, -1) {
		rows[row[1]] = strings.Split(row[2], "|")
	}
	if got, want := slices.Sorted(maps.Keys(rows)), slices.Sorted(maps.Keys(featureUses)); !slices.Equal(got, want) {
		t.Fatalf("the table has %q, want %q", got, want)
	}
	check := func(supported bool, url string, features ...string) {
		t.Helper()
		want := clitest.ExitMistake
		if supported {
			want = clitest.ExitFine
		}
		if r := askFor(t, url, features...); r.Code != want {
			t.Errorf("%q on %s: exit %d, but the table implies %d\n%s", features, url, r.Code, want, r.Shown())
		}
	}
	for name, cells := range rows {
		for i, url := range urls {
			check(cells[i] == " Yes ", url, name)
		}
		for other := range rows {
			if other != name && featureUses[name].command+featureUses[other].command == "" {
				check(!strings.Contains(cells[len(urls)], "`"+other+"`"), urls[0], name, other)
			}
		}
	}
}
