package main

import (
	"embed"
	"strings"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted"
)

//go:embed schema
var schema embed.FS

// Table is an outbox of the shop's own design. Postrider does not alter it: a mapping
// says what its columns are.
type Table struct {
	Schema  string // the file that makes it
	Insert  string // order, type and payload, and the event's id if NeedsID
	NeedsID bool
	Mapping adopted.Mapping
}

// UUID is the reference table. Its rows are ordered by created_at, so the order of two
// events of one order is sure only if the second transaction began after the first one
// had committed.
func UUID() Table {
	return Table{
		Schema:  "outbox_uuid.sql",
		Insert:  `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, event_id) VALUES ('order', $1, $2, $3, $4)`,
		NeedsID: true,
		Mapping: adopted.Mapping{
			ID: "event_id", Topic: "aggregate_type", Key: "{aggregate_type}/{aggregate_id}", Type: "event_type", Payload: "payload",
			CreatedAt: "created_at", Sent: adopted.Sent{Column: "processed_at"}, AcceptDisorder: true,
		},
	}
}

// Serial is the variant with numbers: its rows are ordered as they were inserted, so
// events of one order are in order whenever their transactions began. That is the cure
// for [UUID].
func Serial() Table {
	return Table{
		Schema: "outbox_serial.sql",
		Insert: `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', $1, $2, $3)`,
		Mapping: adopted.Mapping{
			ID: "id", Topic: "aggregate_type", Key: "{aggregate_type}/{aggregate_id}", Type: "event_type", Payload: "payload",
			CreatedAt: "created_at", Sent: adopted.Sent{Column: "published_at"},
		},
	}
}

// own are the names of Postrider's tables in the shop's database, where "outbox" is
// taken.
func own() outbox.Names { return outbox.Names{Prefix: "postrider"} }

// shopScript makes the shop's tables and Postrider's, with the publication for a relay that
// tails; "postrider migrate up --tail" with the README's configuration makes the latter too.
func shopScript(t Table) (string, error) {
	tables, err := script([]string{"orders.sql", t.Schema}, own(), outbox.MigrationOptions{})
	return tables + own().Publication("outbox").CreateSQL(), err
}

// ledgerScript makes the ledger's tables and those of its inbox.
func ledgerScript() (string, error) {
	return script([]string{"ledger.sql"}, outbox.Names{}, outbox.MigrationOptions{InboxOnly: true})
}

func script(files []string, names outbox.Names, options outbox.MigrationOptions) (string, error) {
	var all strings.Builder
	for _, name := range files {
		file, err := schema.ReadFile("schema/" + name)
		if err != nil {
			return "", err
		}
		all.Write(file)
	}
	err := outbox.Print(&all, outbox.FormatSQL, outbox.Postgres, names, options)
	return all.String(), err
}
