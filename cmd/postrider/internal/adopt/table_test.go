//go:build unix

package adopt

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	_ "modernc.org/sqlite" // the driver sqlite

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/capture/capturetest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted"
)

// Each table has the same columns in meaning. On PostgreSQL, their types are behind two domains.
var agreedTables = map[string]string{
	"postgres": `CREATE DOMAIN big AS bigint; CREATE DOMAIN place AS big; CREATE DOMAIN short AS varchar(4); CREATE DOMAIN state AS short;
		CREATE TYPE words AS ENUM ('a', 'it''s'); CREATE DOMAIN named AS words; CREATE DOMAIN topic AS named;
		CREATE TABLE ev (id serial PRIMARY KEY, place place NOT NULL UNIQUE, state state DEFAULT 'new', topic topic, payload text);
		CREATE UNIQUE INDEX ON ev (state, lower(payload))`,
	"mariadb": `CREATE TABLE ev (id int AUTO_INCREMENT PRIMARY KEY, place bigint NOT NULL UNIQUE, state varchar(4) DEFAULT 'new',
		topic enum('a', 'it''s'), payload text)`,
	"mysql": `CREATE TABLE ev (id int AUTO_INCREMENT PRIMARY KEY, place bigint NOT NULL UNIQUE, state varchar(4) DEFAULT 'new',
		topic enum('a', 'it''s'), payload text, UNIQUE (state, (length(payload))))`,
	"sqlite": `CREATE TABLE ev (id INTEGER PRIMARY KEY AUTOINCREMENT, place bigint NOT NULL UNIQUE, state varchar(4) DEFAULT 'new',
		topic text AS ('a'), payload text); CREATE UNIQUE INDEX computed ON ev (state, lower(payload))`,
}

func TestLook_AgreesWithTheStoreAndWithCapture(t *testing.T) {
	t.Parallel()
	for server, create := range agreedTables {
		t.Run(server, func(t *testing.T) {
			t.Parallel()
			if server == "mariadb" {
				tier.Full(t)
			}
			cfg := adopted.Config{Dialect: outbox.SQLite, Schema: "main", Database: "shop", Table: "ev"}
			var triggers *capture.Database
			var err error
			if server == "sqlite" {
				cfg.DB, err = sql.Open("sqlite", filepath.Join(t.TempDir(), "shop.db"))
				testutil.Must(t, err)
				defer cfg.DB.Close()
			} else {
				d := capturetest.Open(t, server)
				cfg.DB, cfg.Dialect, triggers = d.SQL, d.Dialect(), d.Database
				cfg.Schema, err = d.Schema(t.Context())
				testutil.Must(t, err)
			}
			_, err = cfg.DB.ExecContext(t.Context(), create)
			testutil.Must(t, err)

			ev, err := Look(t.Context(), cfg.DB, cfg.Dialect, cfg.Schema, "ev")
			testutil.Must(t, err)
			checkLook(t, ev)
			checkStore(t, cfg)
			if triggers != nil {
				checkCapture(t, triggers, ev)
			}
		})
	}
}

func checkLook(t *testing.T, ev *Table) {
	id, place, state := ev.column("id"), ev.column("place"), ev.column("state")
	initial, _ := state.constantDefault()
	got := fmt.Sprint(id.Serial, id.Rising, place.Serial, place.kind, place.Nullable, state.length(), ev.primary(), ev.unique("place"), ev.unique("state"))
	if want := fmt.Sprint(true, true, false, kindInt, false, 4, []string{"id"}, true, false); got != want || initial != "new" {
		t.Errorf("adopt finds %s and the default %q, want %s", got, initial, want)
	}
	if labels := ev.column("topic").Labels; ev.Dialect != outbox.SQLite && !reflect.DeepEqual(labels, []string{"a", "it's"}) {
		t.Errorf("adopt finds the labels %q", labels)
	}
}

// checkStore learns what the store has found from the mappings that it refuses.
func checkStore(t *testing.T, cfg adopted.Config) {
	refusal := func(id, sent string) string {
		cfg.Mapping = adopted.Mapping{
			ID: id, OrderBy: "place", Topic: "topic", Payload: "payload",
			Status: adopted.Status{Column: "state", Pending: []string{"new"}, Sent: sent},
		}
		_, err := adopted.Check(t.Context(), cfg)
		return fmt.Sprint(err)
	}
	if got := refusal("place", "sent"); got != "<nil>" {
		t.Errorf("the store refuses the table: %s", got)
	}
	if got := refusal("state", "sent"); got == "<nil>" {
		t.Error("the store takes a part of an index for a key")
	}
	if got := refusal("place", "published"); cfg.Dialect != outbox.SQLite && !strings.Contains(got, "holds 4 characters") {
		t.Errorf("the store does not know the width of the status: %s", got)
	}
}

func checkCapture(t *testing.T, triggers *capture.Database, ev *Table) {
	columns, err := triggers.Columns(t.Context(), capture.TableName{Schema: ev.Schema, Name: ev.Name})
	testutil.Must(t, err)
	for _, c := range ev.Columns {
		if got := columns[c.Name]; got.Type != c.Base || got.NotNull == c.Nullable || got.Serial != c.Serial || got.Primary != c.Primary {
			t.Errorf("capture finds %+v, and adopt %+v", got, c)
		}
	}
	if initial := columns["state"].Default; initial == nil || *initial != "new" {
		t.Errorf("capture finds %+v", columns["state"])
	}
}
