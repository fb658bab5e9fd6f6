package relaytest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
)

// foundTable is a table of a real system as its team made it, in each kind of database.
type foundTable struct {
	name                    string
	postgres, mysql, sqlite string
	insert                  string
	columns                 string // what adopt must propose, without spaces at the line's start
	answers                 []string
	weak                    []string
}

// create makes the table, with three rows.
func (f foundTable) create(t *testing.T, d clitest.Database) {
	t.Helper()
	create := f.sqlite
	switch {
	case d.PG != nil:
		create = f.postgres
	case d.MySQL != nil:
		create = f.mysql
	}
	if create == "" {
		t.Skip("a partitioned table: only PostgreSQL's can be relayed")
	}
	d.CreateFile(t)
	d.Exec(t, create)
	for i := range 3 {
		d.Exec(t, fmt.Sprintf(f.insert, i))
	}
}

var foundTables = map[string]foundTable{
	"spatial": {
		name: "feature_outbox",
		postgres: `CREATE TABLE feature_outbox (id bigserial PRIMARY KEY, feature_id bigint NOT NULL, feature_version int NOT NULL,
				event_type text NOT NULL, routing_key text NOT NULL, schema_version int NOT NULL DEFAULT 2,
				created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);
			CREATE INDEX ON feature_outbox (id) WHERE published_at IS NULL`,
		sqlite: `CREATE TABLE feature_outbox (id INTEGER PRIMARY KEY AUTOINCREMENT, feature_id INTEGER NOT NULL, feature_version INT NOT NULL,
				event_type TEXT NOT NULL, routing_key TEXT NOT NULL, schema_version INT NOT NULL DEFAULT 2,
				created_at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP, published_at TEXT);
			CREATE INDEX unsent ON feature_outbox (id) WHERE published_at IS NULL`,
		mysql: `CREATE TABLE feature_outbox (id bigint AUTO_INCREMENT PRIMARY KEY, feature_id bigint NOT NULL, feature_version int NOT NULL,
				event_type varchar(50) NOT NULL, routing_key varchar(50) NOT NULL, schema_version int NOT NULL DEFAULT 2,
				created_at timestamp(6) NOT NULL DEFAULT current_timestamp(6), published_at timestamp(6) NULL, INDEX (published_at, id))`,
		insert: `INSERT INTO feature_outbox (feature_id, feature_version, event_type, routing_key) VALUES (1, %[1]d, 'moved', 'cell')`,
		columns: `id: id
topic: "=feature"
key: routing_key
type: event_type
payload: [feature_id, feature_version, event_type, routing_key, schema_version, created_at]
created_at: created_at
sent: {column: published_at, as: time}`,
		weak: []string{"events have no uuid", "event_id,"},
	},
	"polling": {
		name: "outbox",
		postgres: `CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), event_type text NOT NULL, payload json NOT NULL,
			created_at timestamp NOT NULL DEFAULT now(), published_at timestamp)`,
		sqlite: `CREATE TABLE outbox (id TEXT PRIMARY KEY NOT NULL DEFAULT (lower(hex(randomblob(16)))), event_type TEXT NOT NULL, payload TEXT NOT NULL,
			created_at DATETIME NOT NULL DEFAULT CURRENT_TIMESTAMP, published_at DATETIME)`,
		mysql: `CREATE TABLE outbox (id char(36) PRIMARY KEY DEFAULT (uuid()), event_type varchar(50) NOT NULL, payload json NOT NULL,
			created_at datetime NOT NULL DEFAULT current_timestamp, published_at datetime)`,
		insert: `INSERT INTO outbox (event_type, payload) VALUES ('made', '{"n": %d}')`,
		columns: `id: id
topic: "=outbox"
type: event_type
payload: payload
created_at: created_at
sent: {column: published_at, as: time}`,
		weak: []string{"no index has the unsent rows"},
	},
	"tickets": {
		name: "outbox",
		postgres: `CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), payload jsonb NOT NULL,
			created_at timestamptz NOT NULL DEFAULT now(), available_at timestamptz NOT NULL DEFAULT now(), sent_at timestamptz)`,
		sqlite: `CREATE TABLE outbox (id TEXT PRIMARY KEY NOT NULL DEFAULT (lower(hex(randomblob(16)))), payload TEXT NOT NULL,
			created_at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP, available_at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP, sent_at TEXT)`,
		mysql: `CREATE TABLE outbox (id char(36) PRIMARY KEY DEFAULT (uuid()), payload json NOT NULL, created_at timestamp(6) NOT NULL DEFAULT current_timestamp(6),
			available_at timestamp(6) NOT NULL DEFAULT current_timestamp(6), sent_at timestamp(6) NULL)`,
		insert: `INSERT INTO outbox (payload) VALUES ('{"n": %d}')`,
		columns: `id: id
topic: "=outbox"
payload: payload
created_at: created_at
retry_at: available_at
sent: {column: sent_at, as: time}`,
	},
	"orders with uuids": {
		name: "outbox",
		postgres: `CREATE TABLE outbox (event_id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregate_type text NOT NULL, aggregate_id text NOT NULL,
				event_type text NOT NULL, payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), processed_at timestamptz);
			CREATE INDEX ON outbox (created_at) WHERE processed_at IS NULL`,
		sqlite: `CREATE TABLE outbox (event_id TEXT PRIMARY KEY NOT NULL DEFAULT (lower(hex(randomblob(16)))), aggregate_type TEXT NOT NULL, aggregate_id TEXT NOT NULL,
				event_type TEXT NOT NULL, payload TEXT NOT NULL, created_at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP, processed_at TEXT);
			CREATE INDEX unsent ON outbox (created_at) WHERE processed_at IS NULL`,
		mysql: `CREATE TABLE outbox (event_id binary(16) PRIMARY KEY DEFAULT (unhex(replace(uuid(), '-', ''))), aggregate_type varchar(50) NOT NULL, aggregate_id varchar(50) NOT NULL,
				event_type varchar(50) NOT NULL, payload json NOT NULL, created_at timestamp(6) NOT NULL DEFAULT current_timestamp(6), processed_at timestamp(6) NULL,
				INDEX (processed_at, created_at))`,
		insert: `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'a', 'placed', '{"n": %d}')`,
		columns: `id: event_id
topic: aggregate_type
key: aggregate_id
type: event_type
payload: payload
created_at: created_at
accept_disorder: true
sent: {column: processed_at, as: time}`,
		answers: []string{"--accept-disorder"},
	},
	"orders with a sequence": {
		name: "outbox",
		postgres: `CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL,
				payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz)`,
		sqlite: `CREATE TABLE outbox (id INTEGER PRIMARY KEY, aggregate_type TEXT NOT NULL, aggregate_id TEXT NOT NULL, event_type TEXT NOT NULL,
				payload TEXT NOT NULL, created_at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP, published_at TEXT)`,
		mysql: `CREATE TABLE outbox (id bigint AUTO_INCREMENT PRIMARY KEY, aggregate_type varchar(50) NOT NULL, aggregate_id varchar(50) NOT NULL,
				event_type varchar(50) NOT NULL, payload text NOT NULL, created_at timestamp(6) NOT NULL DEFAULT current_timestamp(6), published_at timestamp(6) NULL)`,
		insert: `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'a', 'placed', '{"n": %d}')`,
		columns: `id: id
topic: aggregate_type
key: aggregate_id
type: event_type
payload: payload
created_at: created_at
sent: {column: published_at, as: time}`,
		weak: []string{"no index has the unsent rows"},
	},
	"shards": {
		name: "outbox",
		postgres: `CREATE TABLE outbox (id bigint GENERATED ALWAYS AS IDENTITY, aggregate_type text NOT NULL, aggregate_id bigint NOT NULL,
				event_type text NOT NULL, payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), delivered_at timestamptz,
				attempts int NOT NULL DEFAULT 0, PRIMARY KEY (id, created_at)) PARTITION BY RANGE (created_at);
			CREATE TABLE outbox_all PARTITION OF outbox DEFAULT;
			CREATE INDEX ON outbox (aggregate_id, id) WHERE delivered_at IS NULL`,
		insert: `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('account', 7, 'reserved', '{"n": %d}')`,
		columns: `id: id
topic: aggregate_type
key: aggregate_id
type: event_type
payload: payload
created_at: created_at
attempts: attempts
sent: {column: delivered_at, as: time}`,
		weak: []string{"no index has the unsent rows", "CREATE INDEX ON public.outbox (id) WHERE delivered_at IS NULL"},
	},
	"debezium": {
		name: "outboxevent",
		postgres: `CREATE TABLE outboxevent (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregatetype varchar(255) NOT NULL,
			aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload jsonb)`,
		sqlite: `CREATE TABLE outboxevent (id TEXT PRIMARY KEY NOT NULL DEFAULT (lower(hex(randomblob(16)))), aggregatetype VARCHAR(255) NOT NULL,
			aggregateid VARCHAR(255) NOT NULL, type VARCHAR(255) NOT NULL, payload TEXT)`,
		mysql: `CREATE TABLE outboxevent (id char(36) PRIMARY KEY DEFAULT (uuid()), aggregatetype varchar(255) NOT NULL,
			aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload json)`,
		insert: `INSERT INTO outboxevent (aggregatetype, aggregateid, type, payload) VALUES ('order', 'a', 'placed', '{"n": %d}')`,
		columns: `id: id
topic: aggregatetype
key: aggregateid
type: type
payload: payload
accept_disorder: true
sent: {as: delete}`,
		answers: []string{"--delete", "--accept-disorder"},
		weak:    []string{"DELETES each"},
	},
}

// TestAdopt_ProposesAWorkingMapping: what is printed relays the table without an edit.
func TestAdopt_ProposesAWorkingMapping(t *testing.T) {
	t.Parallel()
	for name, f := range foundTables {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			clitest.EachKindWith(t, "postgres mariadb", func(t *testing.T, d clitest.Database) {
				f.create(t, d)
				proposed := clitest.Must(t, d.Env(), append([]string{"adopt", "--table", f.name}, f.answers...)...)
				plain := strings.ReplaceAll(proposed, "\n      ", "\n")
				clitest.Contains(t, plain, "columns:\n"+f.columns+"\n")
				clitest.Contains(t, proposed, f.weak...)
				if strings.Contains(proposed, testenv.Password) {
					t.Errorf("a password, in a file that people commit:\n%s", proposed)
				}

				if sent := clitest.RelayProposal(t, d, proposed); len(sent) != 3 {
					t.Errorf("sent:\n%s", strings.Join(sent, "\n"))
				}
			})
		})
	}
}

// A table with a key and random ids gets a question, and the statement in its first answer ends it.
func TestAdopt_AsksWhatProvesTheOrder(t *testing.T) {
	t.Parallel()
	clitest.EachKindWith(t, "postgres mariadb", func(t *testing.T, d clitest.Database) {
		f := foundTables["orders with uuids"]
		f.create(t, d)
		adopt := []string{"adopt", "--table", f.name}
		asked := clitest.Program(t, d.Env(), adopt...)
		clitest.Contains(t, asked.Errors, "What proves the order", "1. A sequence", "--order-by seq", "--accept-disorder")
		if asked.Out != "" {
			t.Errorf("a mapping without an answer:\n%s", asked.Out)
		}
		if d.PG == nil && d.MySQL == nil {
			return // SQLite cannot add a sequence
		}
		clitest.Contains(t, asked.Errors, "2. A trigger")
		d.Exec(t, regexp.MustCompile(`ALTER TABLE .*`).FindString(asked.Errors))
		if sent := clitest.RelayProposal(t, d, clitest.Must(t, d.Env(), append(adopt, "--order-by", "seq")...)); len(sent) != 3 {
			t.Errorf("sent:\n%s", strings.Join(sent, "\n"))
		}
	})
}

func TestAdopt_SaysWhyNot(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, `CREATE TABLE words (id bigserial PRIMARY KEY, payload text, status text NOT NULL DEFAULT 'NEW');
		CREATE TABLE bare (payload text, sent_at timestamptz)`)
	clitest.Complains(t, d.Env(), clitest.ExitMistake, []string{"no column", "nowhere"}, "adopt", "--table", "words", "--sent-column", "nowhere")
	clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"cannot be relayed as it is"}, "adopt", "--table", "words", "--id", "payload", "--sent-value", "SENT")
	clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"no unique column", "ADD COLUMN seq"}, "adopt", "--table", "bare")
	clitest.Must(t, d.Env(), "migrate", "up")
	clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"Postrider's own", "without columns"}, "adopt", "--table", "outbox")
	clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"no such table", "--schema"}, "adopt", "--table", "nowhere")
	clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{`no such table in schema "other"`}, "adopt", "--table", "words", "--schema", "other")
	clitest.Complains(t, d.Env(), clitest.ExitMistake, []string{"no table is named"}, "adopt")
}
