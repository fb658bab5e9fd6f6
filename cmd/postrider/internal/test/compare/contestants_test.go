//go:build linux

package compare

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"
	"github.com/postrider/postrider/internal/test/testenv"
)

// A contestant is an outbox table and its relay.
type contestant struct {
	name     string
	database report.Database
	phases   []phase
	// kafka selects the broker. The default is JetStream.
	kafka bool
	// document makes an event for the outbox in MongoDB.
	document func(topic, key string, payload []byte) bson.D
	// keys is how many accounts have events in a backlog, or 0 for all.
	keys int
	// jvm gives a run a first backlog that does not count.
	jvm bool
	// needsJob is set if the relay deletes no rows.
	needsJob bool
	// ours is set for Postrider, which runs several relays and has metrics. The next three are only for it.
	ours bool
	// binary replaces the stage's build.
	binary    string
	retention string
	// tails selects read: tail.
	tails bool
	// columns are those for topic, key, type and payload. payloadType is the SQL type of the last.
	columns, payloadType string
	create               func(*run)
	relay                func(*run) *exec.Cmd
}

func contestants() []contestant {
	standard, engine := postrider("postrider"), debezium("debezium", debeziumEngine)
	standard.phases = append(standard.phases, snapshot, standby)
	engine.phases = standard.phases
	toKafka, connect := postrider("postrider-kafka"), debezium("debezium-kafka", debeziumConnect)
	for _, c := range []*contestant{&toKafka, &connect} {
		c.kafka, c.phases = true, []phase{drain, steady}
	}
	return slices.Concat(
		[]contestant{standard, engine, withoutHistory("postrider-0s"), loop(), toKafka, connect},
		atADistance(10, standard, engine),
		onMySQL(), onMongoDB(),
	)
}

func usualPhases() []phase { return []phase{drain, steady, highest} }

// postrider has its defaults, except that its history expires within the run.
func postrider(name string) contestant {
	return contestant{
		name: name, database: report.Postgres, phases: usualPhases(), ours: true, retention: "1s",
		columns: "topic, key, type, payload", payloadType: "bytea",
		create: func(r *run) {
			cmd := postriderCommand(r, "migrate", "up")
			cmd.Env = r.environment()
			if out, err := cmd.CombinedOutput(); err != nil {
				r.t.Fatalf("migrate up: %v\n%s", err, out)
			}
		},
		relay: func(r *run) *exec.Cmd { return postriderCommand(r, "relay") },
	}
}

func withoutHistory(name string) contestant {
	c := postrider(name)
	c.retention = "0s"
	return c
}

func postriderCommand(r *run, args ...string) *exec.Cmd {
	database := fmt.Sprintf("url: %q", r.relayDatabase)
	if !r.keepsHistory {
		database += ", retention: " + r.c.retention
	}
	if r.c.tails {
		database += ", read: tail"
	}
	config := fmt.Sprintf("databases: [{%s}]\nbrokers: [{url: %q}]\n", database, r.relayBroker)
	return exec.Command(r.postrider, append(args, "--config", r.file("postrider.yaml", config))...)
}

func loop() contestant {
	return contestant{
		name: "loop", database: report.Postgres, phases: usualPhases(),
		columns: "topic, key, type, payload", payloadType: "bytea",
		create: func(r *run) {
			r.exec(`CREATE TABLE outbox (id bigserial PRIMARY KEY, topic text NOT NULL, key text NOT NULL, type text NOT NULL,
				payload bytea NOT NULL, created_at timestamptz NOT NULL DEFAULT now())`)
		},
		relay: func(r *run) *exec.Cmd { return exec.Command(r.loop, r.url, r.sink.url()) },
	}
}

// debeziumTable returns the table that the event router expects by default.
func debeziumTable(payloadType string) string {
	return `CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregatetype varchar(255) NOT NULL,
		aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload ` + payloadType + ")"
}

// debezium stores its payloads as text, because the other tables do not parse JSON either. The slot exists
// before the backlog, so Debezium reads the backlog from the log and takes no snapshot.
func debezium(name string, relay func(*run) *exec.Cmd) contestant {
	return contestant{
		name: name, database: report.Postgres, phases: usualPhases(), jvm: true, needsJob: true,
		columns: "aggregatetype, aggregateid, type, payload", payloadType: "text", relay: relay,
		create: func(r *run) {
			r.exec(debeziumTable(r.c.payloadType))
			r.exec(`CREATE PUBLICATION dbz_publication FOR TABLE outbox WITH (publish = 'insert')`)
			r.exec(`SELECT pg_create_logical_replication_slot(current_database(), 'pgoutput')`)
		},
	}
}

func connector(r *run) string {
	c, err := pgconn.ParseConfig(r.relayDatabase)
	r.check(err)
	return fmt.Sprintf(`connector.class=io.debezium.connector.postgresql.PostgresConnector
database.hostname=%s
database.port=%d
database.user=%s
database.password=%s
database.dbname=%s
slot.name=%[5]s
database.sslmode=disable
plugin.name=pgoutput
publication.autocreate.mode=disabled
table.include.list=public.outbox
`, c.Host, c.Port, c.User, c.Password, c.Database) + commonSettings
}

// commonSettings are tuned in Debezium's favor: its batches are larger and it polls its queue more
// often than by default, it adds no extra headers, and it skips deletions before the router would.
const commonSettings = `name=outbox
topic.prefix=shop
snapshot.mode=no_data
skipped.operations=t,d
extended.headers.enabled=false
statistics.metrics.enabled=false
max.batch.size=4096
max.queue.size=16384
poll.interval.ms=5
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
transforms.outbox.route.topic.replacement=${routedByValue}
`

func debeziumEngine(r *run) *exec.Cmd { return embeddedEngine(r, connector(r)) }

func embeddedEngine(r *run, settings string) *exec.Cmd {
	settings += "record.processing.threads=1\noffset.storage.file.filename=" + filepath.Join(r.dir, "offsets")
	return java(r, "engine", "Engine", r.file("engine.properties", settings), r.relayBroker)
}

func debeziumConnect(r *run) *exec.Cmd { return kafkaConnect(r, connector(r)) }

func kafkaConnect(r *run, settings string) *exec.Cmd {
	worker := fmt.Sprintf(`bootstrap.servers=%s
listeners=http://%s
offset.storage.file.filename=%s
plugin.discovery=service_load
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
producer.enable.idempotence=true
producer.max.in.flight.requests.per.connection=5
producer.batch.size=262144
producer.linger.ms=0
`, strings.TrimPrefix(r.relayBroker, "kafka://"), testenv.UnusedAddr(r.t), filepath.Join(r.dir, "offsets"))
	return java(r, "connect", "org.apache.kafka.connect.cli.ConnectStandalone",
		r.file("worker.properties", worker), r.file("connector.properties", settings))
}

func java(r *run, jars string, args ...string) *exec.Cmd {
	dir := filepath.Join(r.debezium, jars)
	return exec.Command("java", append([]string{
		"-Xms256m", "-Xmx512m", "-XX:+UseParallelGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", dir + "/*:" + dir,
	}, args...)...)
}
