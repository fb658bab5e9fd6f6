//go:build unix

package schema_test

import (
	"cmp"
	"compress/gzip"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/wire"
)

// send publishes the events of a recorded database. record.sh beside it says how the databases
// were written.
const send = "testdata/send.sh"

const scripts = "../../../../scripts/"

// release is a line of scripts/releases.txt.
type release struct {
	name, commit string
	// number counts the releases from 1.
	number, schema int
}

// recorded returns the folder of the databases that the release wrote.
func (r release) recorded() string { return "testdata/" + r.name + "release/" }

func (r release) hasBranches() bool { return r.number >= 5 }

func releases(t *testing.T) (all []release) {
	t.Helper()
	text, err := os.ReadFile(scripts + "releases.txt")
	testutil.Must(t, err)
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, "#") {
			r := release{number: len(all) + 1}
			_, err := fmt.Sscan(line, &r.name, &r.schema, &r.commit)
			testutil.Must(t, err)
			all = append(all, r)
		}
	}
	return all
}

// CI opens each release's SQLite file. On the servers it takes the first release, which passes through
// every migration, the last, and those with rows that must be converted: blocked copies in the fifth,
// and a receiver's request to wait in the ninth.
func TestReleases_DatabasesOpenWhole(t *testing.T) {
	t.Parallel()
	program, all := testenv.Command(t), releases(t)
	for i, r := range all {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			opensWhole(t, program, r, i == 0 || i == len(all)-1 || r.name == "fifth" || r.name == "ninth")
		})
	}
}

// opensWhole checks that every pending, scheduled, held, dead and delivered event in a release's
// databases is published exactly as that release publishes it.
func opensWhole(t *testing.T, program string, r release, serversInCI bool) {
	if r.hasMongoDB() {
		t.Run("mongodb", func(t *testing.T) {
			if !serversInCI {
				tier.Full(t)
			}
			t.Parallel()
			opensWholeOnMongoDB(t, program, r)
		})
	}
	each(t, func(t *testing.T, open func() database) {
		if !serversInCI && filepath.Base(t.Name()) != "sqlite" {
			tier.Full(t)
		}
		d := open()
		d.restore(t, r.recorded())
		store, err := d.store(outbox.Names{})
		testutil.Must(t, err)
		defer store.Close()
		asksForMigration(t, store)
		d.keeps(t, []string{
			"outbox", "outbox_delivered", "outbox_dead", "outbox_control", "outbox_audit", "outbox_lane", "inbox",
		}, program, "migrate", "up", "--database", d.url)
		fresh := open()
		testutil.Must(t, fresh.migrate(t, outbox.Names{}))
		if got, want := d.describe(t), fresh.describe(t); got != want {
			t.Errorf("upgraded tables:\n%s\nnew tables:\n%s", got, want)
		}
		if r.hasBranches() {
			d.showsRecordedBranches(t, r)
		}
		d.convertsWhole(t, store, r)
		d.recognizesDuplicates(t)
		d.publishesAsRecorded(t, program, r.recorded())
	})
}

func (d database) publishesAsRecorded(t *testing.T, program, recorded string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "events.jsonl")
	d.keeps(t, []string{"outbox WHERE topic = 'scheduled'", "inbox"}, send, program, d.url, file)
	sameEvents(t, file, recorded+string(d.dialect)+".jsonl")
}

func sameEvents(t *testing.T, published, recorded string) {
	t.Helper()
	if got, want := byTopic(t, published), byTopic(t, recorded); !reflect.DeepEqual(got, want) {
		t.Errorf("published:\n%v\nwant:\n%v", got, want)
	}
}

// restore loads the recorded dump.
func (d database) restore(t *testing.T, recorded string) {
	t.Helper()
	d.SetMaxIdleConns(0) // a dump changes the settings of its session
	d.exec(t, unzip(t, recorded+string(d.dialect)+".sql.gz"))
}

func unzip(t *testing.T, name string) string {
	t.Helper()
	file, err := os.Open(name)
	testutil.Must(t, err)
	defer file.Close()
	unzipped, err := gzip.NewReader(file)
	testutil.Must(t, err)
	dump, err := io.ReadAll(unzipped)
	testutil.Must(t, err)
	return string(dump)
}

func run(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
}

// keeps runs a command, and fails if that changes the rows of any of the tables.
func (d database) keeps(t *testing.T, tables []string, name string, args ...string) {
	t.Helper()
	before := map[string][]string{}
	for _, table := range tables {
		if before[table] = d.content(t, table); len(before[table]) == 0 {
			t.Fatalf("no rows in %s", table)
		}
	}
	run(t, name, args...)
	for table, want := range before {
		if got := d.content(t, table); !slices.Equal(got, want) {
			t.Errorf("%s changed %s:\n got %v\nwant %v", name, table, got, want)
		}
	}
}

// addedColumns are those that a migration adds to the tables of events, and leaves NULL.
var addedColumns = []string{"failures", "first_delivered_at", "first_id", "ordered_by_time"}

// content returns all rows of a table as sorted text, in which NULL differs from an empty value.
func (d database) content(t *testing.T, table string) (all []string) {
	t.Helper()
	rows, err := d.QueryContext(t.Context(), "SELECT * FROM "+table)
	testutil.Must(t, err)
	defer rows.Close()
	columns, err := rows.Columns()
	testutil.Must(t, err)
	values, targets := make([]sql.NullString, len(columns)), make([]any, len(columns))
	for i := range values {
		targets[i] = &values[i]
	}
	for rows.Next() {
		testutil.Must(t, rows.Scan(targets...))
		var row []sql.NullString
		for i, value := range values {
			if value.Valid || !slices.Contains(addedColumns, columns[i]) {
				row = append(row, value)
			}
		}
		all = append(all, fmt.Sprint(row))
	}
	testutil.Must(t, rows.Err())
	slices.Sort(all)
	return all
}

// recognizesDuplicates checks that the inbox does not apply a delivered event a second time.
func (d database) recognizesDuplicates(t *testing.T) {
	t.Helper()
	in, err := inbox.New(d.dialect, inbox.Config{})
	testutil.Must(t, err)
	tx, err := d.BeginTx(t.Context(), nil)
	testutil.Must(t, err)
	defer tx.Rollback()
	var id string
	testutil.Must(t, tx.QueryRowContext(t.Context(), "SELECT event_id FROM outbox_delivered WHERE id = 1").Scan(&id))
	applied, err := in.Process(t.Context(), tx, "billing", inbox.Message{ID: id}, func(context.Context) error { return nil })
	if applied || err != nil {
		t.Errorf("event %s: applied again: %v, error: %v", id, applied, err)
	}
}

// byTopic reads a file of published events. Each topic has one key, so its events have a fixed order.
func byTopic(t *testing.T, file string) map[string][]string {
	t.Helper()
	text, err := os.ReadFile(file)
	testutil.Must(t, err)
	topics := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		var event struct{ Topic, Destination string }
		testutil.Must(t, json.Unmarshal([]byte(line), &event))
		name := cmp.Or(event.Destination, event.Topic)                                     // Each branch has its own destination.
		attribute := wire.AppendJSONString([]byte(`"`+wire.OutboxTopic+`":`), event.Topic) // Up to schema 8, no release sent it.
		topics[name] = append(topics[name], strings.Replace(line, string(attribute)+",", "", 1))
	}
	return topics
}

// recordedBranches has the branch and its pending, held and dead events for the topic "branched".
const recordedBranches = "[[ 3 0 0] [blocked 3 3 0] [dead 0 0 3] [paused 3 0 0] [retried 3 3 0]]"

// showsRecordedBranches checks the fence and the health view of a recorded database after its upgrade.
func (d database) showsRecordedBranches(t *testing.T, r release) {
	t.Helper()
	if r.schema < 8 { // later relays have removed the fence
		d.requireVersions(t, outbox.SchemaVersion, fence)
	}
	got := d.rows(t, "SELECT branch, pending_events, held_events, dead_events FROM outbox_health WHERE topic = 'branched' ORDER BY 1")
	if got != recordedBranches {
		t.Errorf("the health view has %s, want %s", got, recordedBranches)
	}
}
