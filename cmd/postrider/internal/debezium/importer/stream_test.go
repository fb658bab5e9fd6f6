package importer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/capture/capturetest"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connectorfile"
	"github.com/postrider/postrider/internal/test/testutil"
)

// outcome is the refusal, or else the captured tables and the warnings.
func outcome(plan *Plan, err error) string {
	if err != nil {
		return "refused: " + err.Error()
	}
	var entries []string
	for _, c := range plan.Capture {
		entry := c.Table + c.Pattern
		for _, part := range [][2]string{{" in ", c.Schemas}, {" except ", c.Except}} {
			if part[1] != "" {
				entry += part[0] + part[1]
			}
		}
		if c.OnlyReports() {
			entry = "report " + entry
		}
		entries = append(entries, entry)
	}
	return strings.Join(append([]string{fmt.Sprint(entries)}, plan.Warnings...), " ")
}

func wantOutcome(t *testing.T, name, got, want string) {
	t.Helper()
	if start, open := strings.CutSuffix(want, "…"); got != want && !(open && strings.HasPrefix(got, start)) {
		t.Errorf("%s:\n got %s\nwant %s", name, got, want)
	}
}

func TestPlan_NamesTheOptionsThatNarrowOrEndTheStream(t *testing.T) {
	for options, want := range map[string]string{
		"snapshot.mode=initial_only":        "refused: snapshot.mode…",
		"snapshot.mode=configuration_based": "refused: snapshot.mode…",
		"snapshot.mode=configuration_based;snapshot.mode.configuration.based.start.stream=true": "[a]",
		"gtid.source.excludes=abc":                                     "refused: gtid.source.excludes…",
		"gtid.source.includes=abc;gtid.source.filter.dml.events=false": "[a]",
		"slot.stream.params=filter-tables=public.a":                    "refused: slot.stream.params…",
		"skipped.operations=u,c":                                       "refused: skipped.operations…",
		"slot.drop.on.stop=TRUE":                                       "[a] slot.drop.on.stop…",
		"slot.drop.on.stop=false":                                      "[a]",
		"errors.tolerance=all":                                         "[a] errors.tolerance…",
		"plugin.name=pgoutput;publication.autocreate.mode=disabled":    `[a] publication "dbz_publication" was not found…`,
	} {
		wantOutcome(t, options, outcome(planOf(t, options)), want)
	}
}

func TestPlan_KeepsThePatterns(t *testing.T) {
	for options, want := range map[string]string{
		`table.include.list=public\.a,public.b`:                                     "[a b]",
		`table.include.list=public.a,\w+\.b`:                                        `[a \w+\.b]`,
		`table.include.list=.*\.[ab];schema.include.list=public,t.+`:                `[.*\.[ab] in public|t.+]`,
		`table.include.list=.*\.[ab];schema.exclude.list=old`:                       `[.*\.[ab] except (?:old)\.[^.]*]`,
		`table.include.list=.*\.b.*;signal.data.collection=public.beat`:             `[.*\.b.* except public\.beat] table public.beat is not captured…`,
		`table.include.list=;table.exclude.list=.*postrider.*`:                      `[[^.]+\.a|[^.]+\.b except .*postrider.*] table public.beat…`,
		`table.include.list=.*\.a;@o.predicate=p;predicates.p.pattern=app.public.*`: `[a report .*\.a] the records depend on their table…`,
	} {
		wantOutcome(t, options, outcome(planOf(t, options)), want)
	}
}

func TestPlan_HonoursOrRefusesWhatTheDatabaseWithholds(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "postgres")
	d.Exec(`CREATE TABLE a (id uuid, aggregatetype text, aggregateid text, payload text); CREATE TABLE b (LIKE a); CREATE UNLOGGED TABLE u (LIKE a);
		CREATE TABLE p (LIKE a) PARTITION BY LIST (aggregatetype); CREATE TABLE p1 PARTITION OF p FOR VALUES IN ('1'); CREATE TABLE p2 PARTITION OF p DEFAULT`)
	var version int
	testutil.Must(t, d.SQL.QueryRow("SELECT current_setting('server_version_num')::int / 10000").Scan(&version))
	for _, c := range []struct {
		publication, tables, want string
		since                     int
	}{
		{"FOR TABLE a, b", "public.a,public.b", "[a b]", 0},
		{"FOR TABLE a", "public.[ab]", `[public.[ab] except public\.b] table public.b is not captured, because publication "events"…`, 0},
		{"", "public.a", `refused: table public.a is not captured, because publication "events"…`, 0},
		{"FOR TABLE a WITH (publish = 'update')", "public.a", `refused: publication "events" does not publish inserts…`, 0},
		{"FOR TABLE a WHERE (payload <> '')", "public.a", `refused: publication "events" has the row filter…`, 15},
		{"FOR TABLE a (id, aggregatetype, payload)", "public.a", `refused: publication "events" withholds column "aggregateid"…`, 15},
		{"FOR ALL TABLES", "public.a,public.u", "[a] table public.u is not captured, because its rows are not in the database's log", 0},
		{"FOR ALL TABLES", "public.p1,public.p2", "[p]", 0},
		{"FOR ALL TABLES", "public.p1", "refused: the connector reads partition public.p1, but not public.p2…", 0},
		{"FOR TABLE p WITH (publish_via_partition_root)", "public.p", "[p]", 0},
	} {
		if version < c.since {
			continue
		}
		d.Exec("DROP PUBLICATION IF EXISTS events; CREATE PUBLICATION events " + c.publication)
		connector, err := Read(connectorfile.Connector{Options: connectorfile.Options{
			"connector.class": "PostgresConnector", "plugin.name": "pgoutput", "publication.name": "events", "table.include.list": c.tables,
			"transforms": "o", "transforms.o.type": "EventRouter", "key.converter": "StringConverter", "value.converter": "StringConverter",
		}}, nil)
		testutil.Must(t, err)
		wantOutcome(t, c.publication+" with "+c.tables, outcome(connector.Plan(t.Context(), d)), c.want)
	}
}
