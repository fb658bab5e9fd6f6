package relaytest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/file"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// teamTable is a table of a real system. Its mapping is in examples/mappings.
type teamTable struct {
	doc            string // the name of the mapping's file
	create, insert string // insert takes the event's number and key
	unsent         string
	ordered        bool // the system promises order per key
}

var teamTables = map[string]teamTable{
	"spatial": {
		doc: "payload-from-columns",
		create: `CREATE TABLE feature_outbox (id bigserial PRIMARY KEY, feature_id bigint NOT NULL, feature_version int NOT NULL,
				event_type text NOT NULL, routing_key text NOT NULL, schema_version int NOT NULL DEFAULT 2,
				created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);
			CREATE INDEX ON feature_outbox (id) WHERE published_at IS NULL`,
		insert: `INSERT INTO feature_outbox (feature_id, feature_version, event_type, routing_key) VALUES (1, %[1]d, 'moved', '%[2]s')`,
		unsent: `feature_outbox WHERE published_at IS NULL`, ordered: true,
	},
	"polling with uuids": {
		doc: "polling-loop",
		create: `CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), event_type text NOT NULL, payload json NOT NULL,
			created_at timestamp NOT NULL DEFAULT now(), published_at timestamp)`,
		insert: `INSERT INTO outbox (event_type, payload) VALUES ('made', '{"n": %[1]d, "key": "%[2]s"}')`,
		unsent: `outbox WHERE published_at IS NULL`,
	},
	"polling with integers": {
		doc: "polling-loop",
		create: `CREATE TABLE outbox (id bigserial PRIMARY KEY, event_type text NOT NULL, payload text NOT NULL,
			created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz)`,
		insert: `INSERT INTO outbox (event_type, payload) VALUES ('made', '{"n": %[1]d, "key": "%[2]s"}')`,
		unsent: `outbox WHERE published_at IS NULL`,
	},
	"tickets": {
		doc: "retry-column",
		create: `CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), payload jsonb NOT NULL,
			created_at timestamptz NOT NULL DEFAULT now(), available_at timestamptz NOT NULL DEFAULT now(), sent_at timestamptz)`,
		insert: `INSERT INTO outbox (payload) VALUES ('{"n": %[1]d, "key": "%[2]s"}')`,
		unsent: `outbox WHERE sent_at IS NULL`,
	},
	"orders with uuids": {
		doc: "uuid-ids",
		create: `CREATE TABLE outbox (event_id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregate_type text NOT NULL, aggregate_id text NOT NULL,
				event_type text NOT NULL, payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), processed_at timestamptz);
			CREATE INDEX ON outbox (created_at) WHERE processed_at IS NULL`,
		insert: `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '%[2]s', 'placed', '{"n": %[1]d, "key": "%[2]s"}')`,
		unsent: `outbox WHERE processed_at IS NULL`, ordered: true, // of one writer
	},
	"orders with a sequence": {
		doc: "sequential-ids",
		create: `CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL,
				payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);
			CREATE INDEX ON outbox (created_at) WHERE published_at IS NULL`,
		insert: `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '%[2]s', 'placed', '{"n": %[1]d, "key": "%[2]s"}')`,
		unsent: `outbox WHERE published_at IS NULL`, ordered: true,
	},
	"shards": {
		doc: "partitioned-shard",
		create: `CREATE TABLE outbox (id bigint GENERATED ALWAYS AS IDENTITY, aggregate_type text NOT NULL, aggregate_id bigint NOT NULL,
				event_type text NOT NULL, payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), delivered_at timestamptz,
				attempts int NOT NULL DEFAULT 0, PRIMARY KEY (id, created_at)) PARTITION BY RANGE (created_at);
			CREATE TABLE outbox_old PARTITION OF outbox FOR VALUES FROM (MINVALUE) TO (now());
			CREATE TABLE outbox_new PARTITION OF outbox FOR VALUES FROM (now()) TO (MAXVALUE);
			CREATE INDEX ON outbox (aggregate_id, id) WHERE delivered_at IS NULL`,
		insert: `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at)
			VALUES ('account', ascii('%[2]s'), 'reserved', '{"n": %[1]d, "key": "%[2]s"}', now() - interval '1 hour' * (%[1]d %% 2))`,
		unsent: `outbox WHERE delivered_at IS NULL`, ordered: true,
	},
	"debezium": {
		doc: "debezium",
		create: `CREATE TABLE outboxevent (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregatetype varchar(255) NOT NULL,
			aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload jsonb)`,
		insert: `INSERT INTO outboxevent (aggregatetype, aggregateid, type, payload) VALUES ('order', '%[2]s', 'placed', '{"n": %[1]d, "key": "%[2]s"}')`,
		unsent: `outboxevent`,
	},
}

// TestAdopted_TwoRelaysAKillNothingLost relays each table with the documented YAML
// alone: events are written while two relays run, one of them is killed, and every
// event arrives, in order where the system promises it.
func TestAdopted_TwoRelaysAKillNothingLost(t *testing.T) {
	t.Parallel()
	for name, a := range teamTables {
		t.Run(name, func(t *testing.T) {
			if name != "debezium" && name != "polling with integers" {
				tier.Full(t)
			}
			t.Parallel()
			d := clitest.NewPG(t)
			d.Exec(t, a.create)
			out := filepath.Join(t.TempDir(), "events.jsonl")
			env := []string{
				"POSTRIDER_CONFIG=" + documentedMapping(a.doc), "DATABASE=" + d.URL, "POSTRIDER_BROKER=file:" + out,
				"POSTRIDER_DATABASES__0__POLL_INTERVAL=50ms", "POSTRIDER_RELAY__LEASE=2s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=1s",
				"POSTRIDER_RELAY__ACTIVE=2",
			}
			clitest.Must(t, env, "migrate", "up")

			const events, killAt = 300, 60
			victim := startVictim(t, env)
			clitest.StartRelay(t, env)
			written, db := 0, d.Connect(t)
			write := func(upTo int) {
				for ; written < upTo; written++ {
					if _, err := db.ExecContext(t.Context(), fmt.Sprintf(a.insert, written, string(rune('a'+written%7)))); err != nil {
						t.Fatal(err)
					}
				}
			}
			write(events / 2)
			clitest.Eventually(t, func() bool { return len(clitest.ReadLines(t, out)) >= killAt }, func() string { return "nothing arrives" })
			victim.Kill() //nolint:errcheck // Wait tells
			write(events)
			unsent := func() string { return clitest.ValueOf(t, db, "SELECT count(*) FROM "+a.unsent) }
			clitest.Eventually(t, func() bool { return unsent() == "0" }, func() string { return unsent() + " events stay unsent" })
			checkArrived(t, clitest.ReadLines(t, out), events, a.ordered)
			clitest.Contains(t, clitest.Must(t, env, "status"), "pending 0")
		})
	}
}

// TestAdopted_GrantsSuffice: the rights that are printed suffice, and what a
// command cannot do with a table that is not ours it says.
func TestAdopted_GrantsSuffice(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"debezium", "polling with integers"} {
		t.Run(name, func(t *testing.T) {
			if name != "debezium" {
				tier.Full(t)
			}
			t.Parallel()
			d, a := clitest.NewPG(t), teamTables[name]
			d.Exec(t, a.create)
			d.Exec(t, fmt.Sprintf(a.insert, 1, "a"))
			env := []string{"POSTRIDER_CONFIG=" + documentedMapping(a.doc), "POSTRIDER_BROKER=stdout:"}
			owner := slices.Concat(env, []string{"DATABASE=" + d.URL})
			clitest.Must(t, owner, "migrate", "up")
			role := d.PG.Role(t, "")
			asRole := slices.Concat(env, []string{"DATABASE=" + testenv.As(t, d.URL, role)})
			clitest.Complains(t, asRole, clitest.ExitFailed, []string{"hint: "}, "relay", "--once")
			for _, statement := range clitest.Lines(clitest.Must(t, owner, "grants", "--relay", role)) {
				d.Exec(t, statement)
			}
			clitest.Contains(t, clitest.Must(t, asRole, "status"), "pending 1")
			id := clitest.Act(t, asRole, "events").Events[0].ID
			clitest.Contains(t, clitest.Must(t, asRole, "why", id), id, ": pending", "no relay serves")
			clitest.Contains(t, clitest.Must(t, asRole, "relay", "--once"), `"n":`)
			clitest.Contains(t, clitest.Must(t, asRole, "why", id), ": delivered")
			clitest.Contains(t, clitest.Must(t, asRole, "replay", "--all"), "done=1")
			clitest.Contains(t, clitest.Must(t, asRole, "events"), "pending ")
			clitest.Contains(t, clitest.Must(t, asRole, "relay", "--once"), `"n":`)
			clitest.Complains(t, asRole, clitest.ExitMistake, []string{"columns"}, "write", "--topic", "t", "--payload", "1")
		})
	}
}

func TestAdopted_FloorsNeedTheGrantsThatArePrinted(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	role := d.PG.Role(t, "")
	d.Exec(t, `CREATE TABLE theirs (id bigserial PRIMARY KEY, body text, sent_at timestamptz); INSERT INTO theirs (body) VALUES ('{}')`)
	file := func(url string, floors bool) string {
		return clitest.PutFile(t, t.TempDir(), "postrider.yaml", fmt.Sprintf(`{brokers: [{url: "stdout:"}], databases: [{url: %q, floors: %t,
  table: theirs, columns: {id: id, topic: =t, payload: body, sent: {column: sent_at, as: time}}}]}`, url, floors))
	}
	clitest.Must(t, nil, "migrate", "up", "--config", file(d.URL, true))
	for _, granted := range []bool{false, true} {
		d.Exec(t, clitest.Must(t, nil, "grants", "--relay", role, "--config", file(d.URL, granted)))
		got := clitest.Program(t, nil, "relay", "--once", "--config", file(testenv.As(t, d.URL, role), true))
		if got.Code != clitest.ExitFine || strings.Contains(got.Errors, "can have no floor") == granted {
			t.Errorf("with the grants for floors (%t): %+v", granted, got)
		}
	}
}

// The documented mapping prunes with the rights that are printed for it.
func TestAdopted_S31_SentRowsArePruned(t *testing.T) {
	t.Parallel()
	d, a := clitest.NewPG(t), teamTables["spatial"]
	d.Exec(t, a.create)
	d.Exec(t, `INSERT INTO feature_outbox (feature_id, feature_version, event_type, routing_key, published_at)
		SELECT days, 1, 'moved', 'a', now() - days * interval '1 day' FROM unnest('{6, 8}'::int[]) days`)
	env := []string{"POSTRIDER_CONFIG=" + documentedMapping(a.doc), "POSTRIDER_BROKER=stdout:"}
	owner, role := slices.Concat(env, []string{"DATABASE=" + d.URL}), d.PG.Role(t, "")
	clitest.Must(t, owner, "migrate", "up")
	for _, statement := range clitest.Lines(clitest.Must(t, owner, "grants", "--relay", role)) {
		d.Exec(t, statement)
	}
	clitest.StartRelay(t, slices.Concat(env, []string{"DATABASE=" + testenv.As(t, d.URL, role)}))
	db, left := d.Connect(t), ""
	clitest.Eventually(t, func() bool {
		return db.QueryRowContext(t.Context(), "SELECT array_agg(feature_id)::text FROM feature_outbox").Scan(&left) == nil && left == "{6}"
	}, func() string { return "the ages of the rows that are left, in days: " + left })
}

// documentedMapping returns the path of a configuration in examples/mappings.
func documentedMapping(name string) string {
	return filepath.Join(clitest.Repository, "examples", "mappings", name+".yaml")
}

// startVictim runs a relay that can be killed.
func startVictim(t *testing.T, env []string) *os.Process {
	t.Helper()
	cmd := exec.CommandContext(context.WithoutCancel(t.Context()), os.Args[0], "relay")
	cmd.Env = append(append(os.Environ(), env...), "POSTRIDER_TEST_AS_PROGRAM=1", "POSTRIDER_ADMIN__LISTEN=off")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill() //nolint:errcheck // it may have ended
		cmd.Wait()         //nolint:errcheck // it was killed
	})
	return cmd.Process
}

var eventNumber = regexp.MustCompile(`"(?:n|feature_version)": ?([0-9]+)`)

// checkArrived finds what is lost, and first deliveries that are out of order.
func checkArrived(t *testing.T, got []file.Line, events int, ordered bool) {
	t.Helper()
	seen, last := map[int]string{}, map[string]int{}
	for _, line := range got {
		var n int
		match := eventNumber.FindSubmatch(line.Body())
		if match == nil {
			t.Fatalf("payload %s", line.Body())
		}
		fmt.Sscan(string(match[1]), &n) //nolint:errcheck // digits
		if id, again := seen[n]; again {
			if id != line.Identity {
				t.Errorf("event %d came as %s and as %s", n, id, line.Identity)
			}
			continue
		}
		seen[n] = line.Identity
		if before, ok := last[line.Key]; ok && ordered && n < before {
			t.Errorf("key %s: event %d came after %d", line.Key, n, before)
		}
		last[line.Key] = n
	}
	if len(seen) != events {
		t.Errorf("%d of %d events arrived", len(seen), events)
	}
}

// TestAdopted_MariaDB relays the polling publisher's table from another server.
func TestAdopted_MariaDB(t *testing.T) {
	t.Parallel()
	d := clitest.NewMariaDB(t)
	d.Exec(t, `CREATE TABLE outbox (id char(36) PRIMARY KEY DEFAULT (UUID()), event_type varchar(100) NOT NULL, payload json NOT NULL,
		created_at datetime(6) NOT NULL DEFAULT (utc_timestamp(6)), published_at datetime(6), INDEX (published_at, created_at))`)
	for n := range 20 {
		d.Exec(t, fmt.Sprintf(`INSERT INTO outbox (event_type, payload) VALUES ('made', '{"n": %d}')`, n))
	}
	out := filepath.Join(t.TempDir(), "events.jsonl")
	env := []string{"POSTRIDER_CONFIG=" + documentedMapping("polling-loop"), "DATABASE=" + d.URL, "POSTRIDER_BROKER=file:" + out}
	clitest.Must(t, env, "migrate", "up")
	clitest.Contains(t, clitest.Must(t, env, "status"), "pending 20")
	clitest.Must(t, env, "relay", "--once")
	checkArrived(t, clitest.ReadLines(t, out), 20, false)
	clitest.Contains(t, clitest.Must(t, env, "status"), "pending 0")
}

// A payload in a database that is not in UTF-8 is sent in UTF-8, as its writer gave it.
func TestAdopted_TextsAreInUTF8(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	url := testenv.Postgres(t).Database(t, testenv.Encoding("LATIN1"))
	db, err := plugins.Postgres.Pool(func() (string, error) { return url, nil }, plugins.SilenceLimit)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	var text string
	if err := db.QueryRowContext(t.Context(), "SELECT chr(233)").Scan(&text); err != nil || text != "é" {
		t.Errorf("%q, %v", text, err)
	}
}
