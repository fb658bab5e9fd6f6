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
	// jvm makes the second of two backlogs count.
	jvm bool
	// ours is set for Postrider, which runs several relays and has metrics.
	ours bool
	// binary replaces the stage's build of Postrider.
	binary  string
	deleter deleter
	// large gives the business transactions events of largeSize, and tails is set with read: tail.
	large, tails bool
	// columns are those for topic, key, type and payload. payloadType is the SQL type of the last.
	columns, payloadType string
	create               func(*run)
	relay                func(*run) *exec.Cmd
}

func contestants() []contestant {
	standard, noTriggers, toKafka := postrider("postrider", ""), postrider("postrider-no-triggers", "", "--no-triggers"), postrider("postrider-kafka", "")
	engine, connect := debezium("debezium", debeziumEngine), debezium("debezium-kafka", debeziumConnect)
	standard.phases, engine.phases, noTriggers.phases = timedPhases(), []phase{drain, steady, sustained, saturation}, []phase{drain, steady, saturation}
	toKafka.kafka, connect.kafka = true, true
	return slices.Concat([]contestant{
		standard, loop(), engine, noTriggers, withoutHistory("postrider-0s", ""), withCleanup(engine),
		withLargeEvents(standard), withLargeEvents(engine), besideStandby(standard), besideStandby(engine),
		toKafka, connect, postriderExpanded(), debeziumExpanded(),
	}, atADistance(standard, engine, toKafka, connect), onMySQL(), onMongoDB())
}

// withoutHistory deletes what it has delivered. Each further setting ends with a comma.
func withoutHistory(name, settings string) contestant {
	c := postrider(name, settings+"retention: 0s")
	c.phases, c.deleter = []phase{drain, highest}, byRelay
	return c
}

func withLargeEvents(c contestant) contestant {
	c.name, c.phases, c.large = c.name+"-8k", []phase{steady}, true
	return c
}

func withCleanup(c contestant) contestant {
	c.name, c.phases, c.deleter = c.name+"-cleanup", []phase{drain, highest}, byJob
	return c
}

// postrider has its defaults, except for one optional setting of the database and the flags of its migration.
func postrider(name, setting string, migrate ...string) contestant {
	command := func(r *run, args ...string) *exec.Cmd {
		config := fmt.Sprintf("databases: [{url: %q, %s}]\nbrokers: [{url: %q}]\n", r.relayDatabase, setting, r.relayBroker)
		return exec.Command(r.postrider, append(args, "--config", r.file("postrider.yaml", config))...)
	}
	return contestant{
		name: name, database: report.Postgres, phases: []phase{drain, steady}, ours: true,
		columns: "topic, key, type, payload", payloadType: "bytea",
		create: func(r *run) {
			cmd := command(r, append([]string{"migrate", "up"}, migrate...)...)
			cmd.Env = r.environment()
			if out, err := cmd.CombinedOutput(); err != nil {
				r.t.Fatalf("migrate up: %v\n%s", err, out)
			}
		},
		relay: func(r *run) *exec.Cmd { return command(r, "relay") },
	}
}

func loop() contestant {
	return contestant{
		name: "loop", database: report.Postgres, phases: timedPhases(), deleter: byRelay,
		columns: "topic, key, type, payload", payloadType: "bytea",
		create: func(r *run) {
			r.exec(`CREATE TABLE outbox (id bigserial PRIMARY KEY, topic text NOT NULL, key text NOT NULL, type text NOT NULL,
				payload bytea NOT NULL, created_at timestamptz NOT NULL DEFAULT now())`)
		},
		relay: func(r *run) *exec.Cmd { return exec.Command(r.loop, r.url, r.sink.url()) },
	}
}

const debeziumTable = `CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregatetype varchar(255) NOT NULL,
	aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload jsonb)`

// debezium has the table that its event router expects by default. The slot exists before the
// backlog, so Debezium reads the backlog from the log and takes no snapshot.
func debezium(name string, relay func(*run) *exec.Cmd) contestant {
	return contestant{
		name: name, database: report.Postgres, phases: []phase{drain, steady}, jvm: true,
		columns: "aggregatetype, aggregateid, type, payload", payloadType: "jsonb", relay: relay,
		create: func(r *run) {
			r.exec(debeziumTable)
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
// often than by default, and it adds no extra headers.
const commonSettings = `name=outbox
topic.prefix=shop
snapshot.mode=no_data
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
	if r.c.deleter == byJob {
		settings += "\nskipped.operations=t,d" // the router would drop the deletions later
	}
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
