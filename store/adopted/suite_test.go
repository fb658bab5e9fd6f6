package adopted

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted/internal/query"
)

// The conformance suite of all stores, on a table that has a column for everything
// that a mapping can name.
const (
	suitePostgres = `CREATE TABLE %s (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, event_id uuid NOT NULL, topic text NOT NULL,
		key text NOT NULL, type text, schema_version int, subject_version bigint, payload bytea, content_type text, headers jsonb,
		created_at timestamptz NOT NULL DEFAULT clock_timestamp(), available_at timestamptz, sent_at timestamptz)`
	suiteMySQL = `CREATE TABLE %s (id bigint AUTO_INCREMENT PRIMARY KEY, event_id char(36) CHARACTER SET latin1 NOT NULL, topic varchar(255) NOT NULL,
		` + "`key`" + ` varchar(1024) NOT NULL, type text, schema_version int, subject_version bigint, payload longblob, content_type text, headers json,
		created_at datetime(6) NOT NULL DEFAULT (utc_timestamp(6)), available_at datetime(6), sent_at datetime(6)) CHARACTER SET utf8mb4 ENGINE = InnoDB`
	suiteSQLite = `CREATE TABLE %s (id INTEGER PRIMARY KEY AUTOINCREMENT, event_id TEXT NOT NULL, topic TEXT NOT NULL,
		key TEXT NOT NULL, type TEXT, schema_version INT, subject_version INT, payload BLOB, content_type TEXT, headers TEXT,
		created_at TEXT NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f')), available_at INTEGER, sent_at TEXT)`
)

var suiteMapping = Mapping{
	ID: "id", EventID: "event_id", Topic: "topic", Key: "key", Type: "type", Payload: "payload", Headers: "headers",
	CreatedAt: "created_at", AvailableAt: "available_at", Sent: Sent{Column: "sent_at"},
}

// suiteTable is a variation of that table.
type suiteTable struct {
	columns map[outbox.Dialect]string // further ones
	rights  string
	change  func(*Mapping)
	sent    string // whether the row t has ended
	rawID   string // of the row t
}

// textID is the id of a row whose event has a uuid. It has the characters that lists,
// JSON and SQL give a meaning to.
func textID(event outbox.ID) string { return `e "'{,}/ ` + event.String() }

const textIDSQL = `'e "''{,}/ '`

var suiteTables = map[string]suiteTable{
	"time": {rights: "SELECT, UPDATE", change: func(*Mapping) {}, sent: "t.sent_at IS NOT NULL"},
	"status": {
		columns: everywhere("status varchar(10) NOT NULL DEFAULT 'PENDING', failure varchar(20), "), rights: "SELECT, UPDATE",
		change: func(m *Mapping) {
			m.Sent, m.SentAt, m.LastError = Sent{}, "sent_at", "failure"
			m.Status = Status{Column: "status", Pending: []string{"PENDING"}, Sent: "SENT", Dead: "FAILED"}
		},
		sent: "t.status <> 'PENDING'",
	},
	"text id": {
		columns: map[outbox.Dialect]string{
			outbox.Postgres: "code text GENERATED ALWAYS AS (" + textIDSQL + " || event_id::text) STORED UNIQUE, ",
			outbox.MySQL:    "code varchar(60) AS (concat(" + textIDSQL + ", rtrim(event_id))) STORED UNIQUE, ",
			outbox.SQLite:   "code TEXT UNIQUE, ",
		},
		rights: "SELECT, UPDATE", change: func(m *Mapping) { m.ID, m.OrderBy = "code", "id" },
		sent: "t.sent_at IS NOT NULL", rawID: "t.code",
	},
	"untouched": {
		rights: "SELECT", change: func(m *Mapping) { m.Sent, m.Start = Sent{As: SentCursor}, Start{From: StartBeginning} },
		sent: "EXISTS (SELECT 1 FROM {{outbox_tracked}} k WHERE k.id = CAST(t.id AS text) AND k.sent_at IS NOT NULL)",
	},
}

func everywhere(text string) map[outbox.Dialect]string {
	return map[outbox.Dialect]string{outbox.Postgres: text, outbox.MySQL: text, outbox.SQLite: text}
}

// suite runs the conformance suite on each variation. A case on MariaDB needs a database of
// its own, so only the long tests run the variations there.
func suite(t *testing.T, create string, all bool, open func(*testing.T) *database) {
	t.Parallel()
	for name, variation := range suiteTables {
		if all || name == "time" || tier.Soaking() {
			t.Run(name, func(t *testing.T) {
				if name != "time" {
					tier.Variation(t)
				}
				storetest.Run(t, func(t *testing.T) storetest.Harness { return suiteHarness(t, open(t), create, variation) })
			})
		}
	}
}

func TestSuite_Postgres(t *testing.T) {
	tier.CI(t)
	suite(t, suitePostgres, true, func(t *testing.T) *database { return migratedPostgres(t) })
}

func TestSuite_MariaDB(t *testing.T) {
	tier.Full(t)
	suite(t, suiteMySQL, false, func(t *testing.T) *database { return newMariaDB(t) })
}

// plainSuite runs the conformance suite on the plain variation alone.
func plainSuite(t *testing.T, create string, open func(*testing.T) *database) {
	storetest.Run(t, func(t *testing.T) storetest.Harness { return suiteHarness(t, open(t), create, suiteTables["time"]) })
}

func TestSuite_MySQL(t *testing.T) {
	tier.Soak(t)
	t.Parallel()
	plainSuite(t, suiteMySQL, func(t *testing.T) *database { return mysqlOn(t, testenv.MySQL(t)) })
}

func TestSuite_UnusualSettings(t *testing.T) {
	tier.Soak(t)
	t.Parallel()
	t.Run("PostgreSQL", func(t *testing.T) {
		pg := testenv.StartUnusualPostgres(t)
		d := postgresOn(t, pg)
		d.exec(t, "ALTER ROLE "+d.role+" SET default_transaction_isolation = 'repeatable read'") // Config.DB must not be serializable
		suite(t, suitePostgres, true, func(t *testing.T) *database { return d.schema(t) })
	})
	for name, start := range map[string]func(testing.TB) *testenv.MySQLServer{
		"MariaDB": testenv.StartUnusualMariaDB, "MySQL": testenv.StartUnusualMySQL,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := start(t)
			plainSuite(t, suiteMySQL, func(t *testing.T) *database { return mysqlOn(t, server) })
		})
	}
}

func TestSuite_SQLite(t *testing.T) {
	suite(t, suiteSQLite, true, func(t *testing.T) *database { return newSQLite(t) })
}

// hashedIDs gives the suite the ids of rows that it writes. A relay learns them by fetching
// the rows; the suite does not always fetch, so its stores are told.
type hashedIDs struct {
	mu     sync.Mutex
	stores []*Store
	events []outbox.ID
}

func (h *hashedIDs) tell(s *Store, events ...outbox.ID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.events = append(h.events, events...); s != nil {
		h.stores, events = append(h.stores, s), h.events
	}
	for _, s := range h.stores {
		for _, event := range events {
			s.idCache.Put(hashedID(event), query.CachedID{Raw: textID(event), Hashed: true})
		}
	}
}

func hashedID(event outbox.ID) storeapi.RowID {
	sum := sha256.Sum256([]byte(textID(event)))
	return query.RowIDOf(outbox.ID(sum[:16]))
}

type hashingTx struct {
	storetest.Tx
	ids *hashedIDs
}

func (x hashingTx) Insert(t testing.TB, rows ...storeapi.Row) []storeapi.Row {
	rows = x.Tx.Insert(t, rows...)
	for i := range rows {
		rows[i].ID = hashedID(rows[i].EventID)
		x.ids.tell(nil, rows[i].EventID)
	}
	return rows
}

func suiteHarness(t *testing.T, db *database, create string, v suiteTable) storetest.Harness {
	const table = `Team's "outbox"`
	db.create(t, table, strings.Replace(create, "created_at ", v.columns[db.dialect]+"created_at ", 1), v.rights)
	if v.rawID != "" && db.dialect == outbox.SQLite {
		db.exec(t, "CREATE TRIGGER name AFTER INSERT ON "+db.quote(table)+" BEGIN UPDATE "+db.quote(table)+" SET code = "+textIDSQL+" || event_id WHERE id = new.id; END")
	}
	mapping, ids := suiteMapping, &hashedIDs{}
	v.change(&mapping)
	open := func(t testing.TB, timeout time.Duration) storeapi.Store {
		s := db.open(t, Config{Table: table, Mapping: mapping, PublishTimeout: timeout})
		ids.tell(s)
		return s
	}
	server := db.dialect != outbox.SQLite
	own := storetest.SQL{DB: db.DB, Dialect: db.dialect, Names: db.names}
	theirs := storetest.SQL{DB: db.DB, Dialect: db.dialect, Names: outbox.Names{Schema: db.names.Schema, Table: table, Prefix: db.names.Prefix}}
	lockRow := theirs.LockRow
	if v.rights == "SELECT" { // the store never writes to that table
		lockRow = nil
	}
	return storetest.Harness{
		Connect: func(t testing.TB) storeapi.Store { return open(t, 0) },
		Begin: func(t testing.TB) storetest.Tx {
			if v.rawID != "" {
				return hashingTx{theirs.Begin(t), ids}
			}
			return theirs.Begin(t)
		},
		Pause: own.Pause,
		Look: func(t testing.TB) storetest.Tables {
			out := own.Look(t)
			out.Pending = rowsOf(t, theirs, v, "NOT ("+v.sent+")")
			for _, r := range rowsOf(t, theirs, v, v.sent+" AND NOT EXISTS (SELECT 1 FROM {{dead}} d WHERE d.event_id = t.event_id)") {
				out.Delivered = append(out.Delivered, r.Row)
			}
			return out
		},
		Caps: storetest.Caps{
			Adopted: true, AnyKey: true, WithoutKeys: true, Lanes: server, Writers: server, LockDead: own.LockDead, LockRow: lockRow,
			ShortClaim: func(t testing.TB) storeapi.Store { return open(t, time.Second) },
		},
	}
}

func rowsOf(t testing.TB, s storetest.SQL, v suiteTable, where string) (out []storetest.Record) {
	t.Helper()
	text := `SELECT t.id, CAST(t.event_id AS text), t.topic, t.key, coalesce(t.type, ''),
		t.payload, coalesce(CAST(t.headers AS text), 'null'), coalesce(h.held, ''), coalesce(h.retry_at, 0), coalesce(h.attempts, 0), coalesce(h.last_error, '')
		FROM {{outbox}} t LEFT JOIN {{hold}} h ON h.id = ` + cmp.Or(v.rawID, "CAST(t.id AS text)") + ` WHERE ` + where + ` ORDER BY t.id`
	if s.Dialect == outbox.MySQL {
		text, _ = sqldialect.MySQL.Bind(strings.ReplaceAll(text, "AS text", "AS char"), nil)
	}
	rows, err := s.DB.QueryContext(t.Context(), s.Names.Expand(s.Dialect, text))
	must(t, err)
	defer func() { _ = rows.Close() }() // rows.Err says what went wrong
	for rows.Next() {
		var r storetest.Record
		var id, retryAt int64
		var event, headers string
		must(t, rows.Scan(&id, &event, &r.Topic, &r.Key.Key, &r.Type, &r.Payload, &headers, &r.Held, &retryAt, &r.Attempts, &r.LastError))
		r.ID = storeapi.IntID(id)
		if r.EventID, _ = query.ParseUUID(event); v.rawID != "" {
			r.ID = hashedID(r.EventID)
		}
		must(t, json.Unmarshal([]byte(headers), &r.Headers))
		if retryAt > 0 {
			r.Retry = time.UnixMicro(retryAt)
		}
		out = append(out, r)
	}
	must(t, rows.Err())
	return out
}
