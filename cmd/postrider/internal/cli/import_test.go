package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestImport_FromTheConnectorsFileToTheRemovalOfItsTrigger(t *testing.T) {
	t.Parallel()
	pg, dir := testenv.Postgres(t), t.TempDir()
	url, path := pg.Database(t), filepath.Join(dir, "postrider.yaml")
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "outbox.event.order"))
	testutil.Must(t, err)
	defer cluster.Close()
	const table = "CREATE TABLE outbox (id bigint, aggregatetype text, aggregateid text, payload text); CREATE TABLE inbox (id uuid)"
	pg.Exec(t, url, table)
	connector := putFile(t, dir, "connector.json", `{"connector.class": "PostgresConnector", "database.password": "hunter2", "table.include.list": "public.outbox",
		"transforms": "o", "transforms.o.type": "EventRouter", "key.converter": "StringConverter", "value.converter": "StringConverter"}`)
	env := []string{"POSTRIDER_DATABASE=" + url, "POSTRIDER_BROKER=kafka://" + cluster.ListenAddrs()[0]}
	configured := func(code int, args ...string) string {
		t.Helper()
		return exits(t, code, env, append(args, "--config", path)...).shown()
	}

	script := must(t, env, "import", "debezium", connector, "--write", path)
	if text := readFile(t, path); strings.Contains(text, "hunter2") || strings.Contains(text, url) {
		t.Errorf("a password is in\n%s", text)
	}
	contains(t, configured(exitFailed, "capture", "install"), "migrate up")
	contains(t, exits(t, exitMistake, env, "import", "debezium", connector, "--write", connector).shown(), "already exists")
	scripted := pg.Database(t)
	pg.Exec(t, scripted, table)
	pg.Exec(t, scripted, script)
	contains(t, configured(exitFine, "capture", "install", "--print", "--database", scripted), "need no change")
	must(t, env, "import", "debezium", connector, "--apply", "--database", scripted)

	must(t, env, "import", "debezium", connector, "--write", path, "--apply")
	contains(t, configured(exitFailed, "migrate", "down"), "capture remove")
	contains(t, configured(exitFailed, "capture", "compare"), `no reader of the log named "debezium"`)
	contains(t, configured(exitMistake, "relay", "--once", "--broker", "stdout:"), "only with Kafka")

	pg.Exec(t, url, "INSERT INTO outbox VALUES (7, 'order', 'k', 'p'); DELETE FROM outbox")
	contains(t, configured(exitFailed, "capture", "compare", "--wait", "50ms"), "1 not in Kafka")
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	testutil.Must(t, err)
	defer client.Close()
	record := &kgo.Record{Topic: "outbox.event.order", Key: []byte("k"), Value: []byte("p"), Headers: []kgo.RecordHeader{{Key: "id", Value: []byte("7")}}}
	testutil.Must(t, client.ProduceSync(t.Context(), record).FirstErr())
	contains(t, configured(exitFine, "capture", "compare"), "1 the same", "has passed the start")
	record = &kgo.Record{Topic: record.Topic, Headers: []kgo.RecordHeader{{Key: "id", Value: []byte("8")}}}
	testutil.Must(t, client.ProduceSync(t.Context(), record).FirstErr())
	contains(t, configured(exitFailed, "capture", "compare"), `has no captured event, such as the id "8"`)
	contains(t, configured(exitFine, "capture", "compare", "--shared-topics"), "warning: 1 record")

	configured(exitFine, "relay", "--once")
	configured(exitFine, "status")
	configured(exitFine, "capture", "remove")
	contains(t, configured(exitFailed, "status"), "public.outbox has no active trigger")
	contains(t, configured(exitFailed, "relay", "--once"), "table not captured")
	contains(t, configured(exitFailed, "doctor"), "public.outbox has no active trigger")

	pg.Exec(t, url, "INSERT INTO outbox VALUES (9, 'order', 'k', 'p')")
	contains(t, configured(exitFailed, "capture", "backfill"), `"postrider capture install`)
	contains(t, configured(exitFine, "capture", "install"), "capture backfill")
	contains(t, configured(exitFine, "capture", "backfill", "--dry-run"), "1 of 1 row to send")
	contains(t, configured(exitFailed, "status"), "capture backfill")
	contains(t, configured(exitFine, "capture", "backfill"), "wrote 1 event")
	contains(t, configured(exitFine, "relay", "--once"), "delivered 1 event")
	configured(exitFine, "status")
	configured(exitFine, "capture", "remove")
	configured(exitFine, "migrate", "down")
	pg.Exec(t, url, "SELECT id FROM inbox") // the application's table has stayed
}

func TestDoctor_OnlyNotesTheRisksOfDebeziumsTable(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	d.exec(t, "CREATE TABLE events (id uuid PRIMARY KEY, aggregatetype text NOT NULL, aggregateid text NOT NULL, type text, payload jsonb)")
	path := putFile(t, t.TempDir(), "postrider.yaml", "databases: [{table: events, prefix: postrider, columns: debezium}]")
	must(t, d.env(), "migrate", "up", "--config", path)
	var report struct{ Databases []doctor.Checkup }
	decodeJSON(t, program(t, d.env(), "doctor", "--json", "--config", path).out, &report)
	var notes []string
	for _, f := range report.Databases[0].Findings {
		if f.Severity == doctor.Note {
			notes = append(notes, f.Problem)
		}
	}
	contains(t, strings.Join(notes, "\n"), "if they are random", "never sent")
}
