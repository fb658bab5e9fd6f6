package adopted

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// Relays share a table only if their mappings have the same digest, so a release must not
// change the digest of a mapping that an earlier release could read.
func TestUpgrade_AMappingKeepsItsDigest(t *testing.T) {
	s := &Store{source: "public.outboxevent", cfg: Config{Mapping: Debezium()}}
	expect(t, "digest", s.reading(), "67b837de")
}

func TestUpgrade_HeldRowsOutliveTheMigrationToSchema3(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		files, err := outbox.Migrations(d.dialect, d.names, outbox.MigrationOptions{})
		must(t, err)
		migration, err := fs.ReadFile(files, "00005_progress.sql")
		must(t, err)
		up, down, _ := strings.Cut(string(migration), "-- +goose Down")
		if d.exec(t, down); d.dialect == outbox.MySQL {
			d.exec(t, "ALTER TABLE "+d.table("postrider_hold")+" MODIFY id VARBINARY(64) NOT NULL")
		}
		d.create(t, "events", plain, "SELECT, UPDATE")
		d.insert(t, "events", 2)
		c := Config{Table: "events", Mapping: plainMapping}
		s := d.open(t, c)
		rows := fetch(t, s, relay.FetchQuery{}).Rows
		settle(t, s, relay.Settlement{Marks: []relay.Mark{{Ref: rows[0].Ref, Held: relay.HeldBlocked, Attempts: 4}}})
		readOnly := c
		readOnly.Mapping.Sent, readOnly.Mapping.Start = Sent{As: SentCursor}, Start{From: StartNow}
		if _, err := d.store(t, readOnly).Open(t.Context()); !strings.Contains(relay.HintOf(err), "migrate up") {
			t.Errorf("a read-only mapping on schema 2: %v", err)
		}

		d.exec(t, up)
		for _, s := range []*Store{s, d.open(t, c)} {
			f, r := fetch(t, s, relay.FetchQuery{}), report(t, s)
			expect(t, "fetched, behind, blocked keys", []int{len(f.Rows), len(f.Closed), int(r.BlockedKeys)}, "[0 1 1]")
		}
	})
}
