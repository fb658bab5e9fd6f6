//go:build linux

package chaos

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"

	_ "github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// teamTable is an application's own outbox, a table named events. Every kind has the columns
// event_id, topic, aggregate, payload and created_at.
type teamTable struct {
	name string
	// columns define the further columns. SERIAL stands for the database's generated key,
	// and TIME for its type of times.
	columns string
	// index is the column of the table's index of unsent rows, if it has such an index.
	index string
	// unsent is the condition of an unsent row. It is empty if the table is never written.
	unsent string
	// mapping is added to the mapping of the common columns.
	mapping string
	// textID makes event_id the primary key, with random texts as its values.
	textID bool
	// cancels lets the writers add rows with the status CANCELLED, which must not be sent.
	cancels bool
}

var teamTables = []teamTable{
	{
		name: "status", columns: "id SERIAL, status varchar(20) NOT NULL DEFAULT 'PENDING', sent_at TIME",
		index: "id", unsent: "status = 'PENDING'", cancels: true,
		mapping: "id: id, event_id: event_id, sent_at: sent_at, " +
			"status: {column: status, pending: [PENDING], sent: SENT, dead: FAILED, ignore: [CANCELLED]}",
	},
	{
		name: "text-id", columns: "sent_at TIME, PRIMARY KEY (event_id)", index: "created_at", unsent: "sent_at IS NULL", textID: true,
		mapping: "id: event_id, sent: {column: sent_at}, accept_disorder: true",
	},
	{name: "untouched", columns: "id SERIAL", mapping: "id: id, event_id: event_id, sent: {as: cursor}, start: beginning"},
}

// numberedTable names its events by their row numbers. It survives a restore only if a relay does,
// so the random rounds, which may kill all relays, leave it out.
var numberedTable = teamTable{
	name: "numbered", columns: "id SERIAL, sent_at TIME", index: "id", unsent: "sent_at IS NULL",
	mapping: `id: id, sent: {column: sent_at}, extra_headers: {written: "{event_id}"}`,
}

// config is the table's part of a database in the configuration.
func (t *teamTable) config() string {
	return "table: events, columns: {topic: topic, key: aggregate, payload: payload, created_at: created_at, " + t.mapping + "}"
}

// makeSQLite makes the file of a stage on SQLite, with the tables that a server's stage has.
func (s *stage) makeSQLite() {
	s.Helper()
	s.file = filepath.Join(s.dir, "app.db")
	postrider(s.T, "migrate", "up", "--database", "sqlite:"+s.file)
	s.team = s.openAs("")
	s.execTeam(`CREATE TABLE account (name text PRIMARY KEY, version bigint NOT NULL)`)
	for n := range accounts {
		s.execTeam(fmt.Sprintf(`INSERT INTO account VALUES ('account-%d', 0)`, n+1))
	}
}

// openAs makes a pool for a role, or for the administrator if the role is empty.
func (s *stage) openAs(role string) *sql.DB {
	s.Helper()
	if s.maria != nil {
		return s.maria.open(s.T, role, s.database)
	}
	driver, source := "sqlite", "file:"+s.file+"?_txlock=immediate&_pragma=busy_timeout(10000)&_pragma=synchronous(NORMAL)"
	if !s.plan.sqlite {
		driver, source = "pgx", s.pg.URL(role, s.database)
	}
	db, err := sql.Open(driver, source)
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = db.Close() })
	return db
}

// execTeam runs a statement as the administrator.
func (s *stage) execTeam(statement string) {
	s.Helper()
	if _, err := s.team.ExecContext(s.Context(), statement); err != nil {
		s.Fatalf("%s: %v", statement, err)
	}
}

// makeTeamTable makes the adopted table, and the table written, in which the writers keep a
// copy of each event. The relays get the privileges that "postrider grants" prints.
func (s *stage) makeTeamTable() {
	s.Helper()
	t := s.plan.table
	if s.team == nil {
		s.team = s.openAs("")
	}
	s.execTeam("INSERT INTO account VALUES ('account-0', 0)") // the slow writer's
	serial, moment := "bigserial PRIMARY KEY", "timestamp"
	switch {
	case s.maria != nil:
		serial, moment = "bigint AUTO_INCREMENT PRIMARY KEY", "datetime(6)"
	case s.plan.sqlite:
		serial = "integer PRIMARY KEY AUTOINCREMENT"
	}
	const common = "event_id varchar(36) NOT NULL, topic varchar(50) NOT NULL, aggregate varchar(50) NOT NULL, payload text NOT NULL, created_at TIME NOT NULL, "
	types := strings.NewReplacer("SERIAL", serial, "TIME", moment)
	s.execTeam(types.Replace("CREATE TABLE events (" + common + t.columns + ")"))
	s.execTeam(types.Replace("CREATE TABLE written (" + common + "version bigint NOT NULL, PRIMARY KEY (event_id))"))
	if column, _, _ := strings.Cut(t.unsent, " "); t.index != "" && s.maria != nil { // it has no partial indexes
		s.execTeam("CREATE INDEX events_unsent ON events (" + column + ", " + t.index + ")")
	} else if t.index != "" {
		s.execTeam("CREATE INDEX events_unsent ON events (" + t.index + ") WHERE " + t.unsent)
	}
	if s.plan.sqlite {
		if t.unsent == "" { // SQLite has no privileges
			s.execTeam("CREATE TRIGGER no_update BEFORE UPDATE ON events BEGIN SELECT RAISE(ABORT, 'read-only'); END")
			s.execTeam("CREATE TRIGGER no_delete BEFORE DELETE ON events BEGIN SELECT RAISE(ABORT, 'read-only'); END")
		}
		return
	}
	s.execTeam("GRANT INSERT ON events TO " + s.writer)
	s.execTeam("GRANT INSERT ON written TO " + s.writer)
	grants := postrider(s.T, "grants", "--config", s.relays[0].config, "--relay", s.relayer)
	if s.maria != nil {
		s.maria.Exec(s.T, "USE "+s.database+";"+grants)
	} else {
		s.pg.Exec(s.T, s.admin(), grants)
		s.execTeam("GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO " + s.writer)
	}
	if t.unsent != "" {
		return
	}
	relayer := s.openAs(s.relayer)
	for _, write := range []string{"UPDATE events SET topic = ''", "DELETE FROM events"} {
		if _, err := relayer.ExecContext(s.Context(), write); err == nil || !strings.Contains(err.Error(), "denied") {
			s.Fatalf("the relays must have SELECT only, but %s gives: %v", write, err)
		}
	}
}

// unsentRows is what "postrider status" counts as pending or left out in the adopted table.
func (s *stage) unsentRows() int {
	s.Helper()
	var status struct {
		Databases []struct {
			Pending int `json:"pending_events"`
			LeftOut int `json:"left_out_events"`
		}
	}
	if err := json.Unmarshal([]byte(postrider(s.T, "status", "--json", "--config", s.relays[0].config)), &status); err != nil {
		s.Fatal(err)
	}
	return status.Databases[0].Pending + status.Databases[0].LeftOut
}

// teamTruth reads the committed events of the adopted table that are to be sent.
func (s *stage) teamTruth() map[string]fact {
	s.Helper()
	facts := map[string]fact{}
	err := sqldialect.Each(s.Context(), s.team, "SELECT event_id, topic, aggregate, version FROM written WHERE version >= 0", nil, func(scan sqldialect.Scan) error {
		var id string
		var f fact
		err := scan(&id, &f.topic, &f.key, &f.version)
		facts[id] = f
		return err
	})
	if err != nil {
		s.Fatal(err)
	}
	return facts
}

// checkTeamTable checks that every row is still as it was written, apart from its marks.
func (s *stage) checkTeamTable(o *offences, events int) {
	s.Helper()
	t := s.plan.table
	written, rows := s.ask("SELECT count(*) FROM written"), s.ask("SELECT count(*) FROM events")
	same := s.ask(`SELECT count(*) FROM events e JOIN written w ON w.event_id = e.event_id
		AND w.topic = e.topic AND w.aggregate = e.aggregate AND w.payload = e.payload AND w.created_at = e.created_at`)
	if rows != written || same != written {
		o.add("rows changed", "%d were written, %d are there, %d are as they were written", written, rows, same)
	}
	if n := s.ask("SELECT count(*) FROM outbox_dead"); n != 0 {
		o.add("dead letters", "%d, from outages", n)
	}
	if t.unsent == "" {
		return
	}
	if n := s.ask("SELECT count(*) FROM events WHERE sent_at IS NOT NULL AND NOT (" + t.unsent + ")"); n != events {
		o.add("marks", "%d rows are marked as sent, %d events were committed", n, events)
	}
	if !t.cancels {
		return
	}
	if n := s.ask("SELECT count(*) FROM events WHERE status = 'SENT'"); n != events {
		o.add("marks", "%d rows have the status SENT, %d events were committed", n, events)
	}
	if n := s.ask("SELECT count(*) FROM events WHERE status = 'CANCELLED' AND sent_at IS NULL"); n != written-events {
		o.add("marks", "%d of %d cancelled rows were left alone", n, written-events)
	}
}
