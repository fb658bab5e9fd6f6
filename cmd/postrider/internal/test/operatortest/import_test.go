package operatortest

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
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
	connector := clitest.PutFile(t, dir, "connector.json", `{"connector.class": "PostgresConnector", "database.password": "hunter2", "table.include.list": "public.outbox",
		"transforms": "o", "transforms.o.type": "EventRouter", "key.converter": "StringConverter", "value.converter": "StringConverter"}`)
	env := []string{"POSTRIDER_DATABASE=" + url, "POSTRIDER_BROKER=kafka://" + cluster.ListenAddrs()[0]}
	configured := func(code int, args ...string) string {
		t.Helper()
		return clitest.Exits(t, code, env, append(args, "--config", path)...).Shown()
	}

	script := clitest.Must(t, env, "import", "debezium", connector, "--write", path)
	if text := clitest.ReadFile(t, path); strings.Contains(text, "hunter2") || strings.Contains(text, url) {
		t.Errorf("a password is in\n%s", text)
	}
	clitest.Contains(t, configured(clitest.ExitFailed, "capture", "install"), "migrate up")
	clitest.Contains(t, clitest.Exits(t, clitest.ExitMistake, env, "import", "debezium", connector, "--write", connector).Shown(), "already exists")
	scripted := pg.Database(t)
	pg.Exec(t, scripted, table)
	pg.Exec(t, scripted, script)
	clitest.Contains(t, configured(clitest.ExitFine, "capture", "install", "--print", "--database", scripted), "need no change")
	clitest.Must(t, env, "import", "debezium", connector, "--apply", "--database", scripted)

	clitest.Must(t, env, "import", "debezium", connector, "--write", path, "--apply")
	clitest.Contains(t, configured(clitest.ExitFailed, "migrate", "down"), "capture remove")
	clitest.Contains(t, configured(clitest.ExitFailed, "capture", "compare"), `no reader of the log named "debezium"`)
	clitest.Contains(t, configured(clitest.ExitMistake, "relay", "--once", "--broker", "stdout:"), "only with Kafka")

	pg.Exec(t, url, "INSERT INTO outbox VALUES (7, 'order', 'k', 'p'); DELETE FROM outbox")
	clitest.Contains(t, configured(clitest.ExitFailed, "capture", "compare", "--wait", "50ms"), "1 not in Kafka")
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	testutil.Must(t, err)
	defer client.Close()
	record := &kgo.Record{Topic: "outbox.event.order", Key: []byte("k"), Value: []byte("p"), Headers: []kgo.RecordHeader{{Key: "id", Value: []byte("7")}}}
	testutil.Must(t, client.ProduceSync(t.Context(), record).FirstErr())
	clitest.Contains(t, configured(clitest.ExitFine, "capture", "compare"), "1 the same", "has passed the start")
	record = &kgo.Record{Topic: record.Topic, Headers: []kgo.RecordHeader{{Key: "id", Value: []byte("8")}}}
	testutil.Must(t, client.ProduceSync(t.Context(), record).FirstErr())
	clitest.Contains(t, configured(clitest.ExitFailed, "capture", "compare"), `has no captured event, such as the id "8"`)
	clitest.Contains(t, configured(clitest.ExitFine, "capture", "compare", "--shared-topics"), "warning: 1 record")

	configured(clitest.ExitFine, "relay", "--once")
	configured(clitest.ExitFine, "status")
	configured(clitest.ExitFine, "capture", "remove")
	clitest.Contains(t, configured(clitest.ExitFailed, "status"), "public.outbox has no active trigger")
	clitest.Contains(t, configured(clitest.ExitFailed, "relay", "--once"), "table not captured")
	clitest.Contains(t, configured(clitest.ExitFailed, "doctor"), "public.outbox has no active trigger")

	pg.Exec(t, url, "INSERT INTO outbox VALUES (9, 'order', 'k', 'p')")
	clitest.Contains(t, configured(clitest.ExitFailed, "capture", "backfill"), `"postrider capture install`)
	clitest.Contains(t, configured(clitest.ExitFine, "capture", "install"), "capture backfill")
	clitest.Contains(t, configured(clitest.ExitFine, "capture", "backfill", "--dry-run"), "1 of 1 row to send")
	clitest.Contains(t, configured(clitest.ExitFailed, "status"), "capture backfill")
	clitest.Contains(t, configured(clitest.ExitFine, "capture", "backfill"), "wrote 1 event")
	clitest.Contains(t, configured(clitest.ExitFine, "relay", "--once"), "delivered 1 event")
	configured(clitest.ExitFine, "status")
	configured(clitest.ExitFine, "capture", "remove")
	configured(clitest.ExitFine, "migrate", "down")
	pg.Exec(t, url, "SELECT id FROM inbox") // the application's table has stayed
}

func TestDoctor_OnlyNotesTheRisksOfDebeziumsTable(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, "CREATE TABLE events (id uuid PRIMARY KEY, aggregatetype text NOT NULL, aggregateid text NOT NULL, type text, payload jsonb)")
	path := clitest.PutFile(t, t.TempDir(), "postrider.yaml", "databases: [{table: events, prefix: postrider, columns: {preset: debezium, accept_disorder: true}}]")
	clitest.Must(t, d.Env(), "migrate", "up", "--config", path)
	var report struct{ Databases []doctor.Checkup }
	clitest.DecodeJSON(t, clitest.Program(t, d.Env(), "doctor", "--json", "--config", path).Out, &report)
	var notes []string
	for _, f := range report.Databases[0].Findings {
		if f.Severity == doctor.Note {
			notes = append(notes, f.Problem)
		}
	}
	clitest.Contains(t, strings.Join(notes, "\n"), "never sent")
}
