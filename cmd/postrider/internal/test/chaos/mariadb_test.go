//go:build linux

package chaos

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	driver "github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/mysql"
)

// The rounds of the core with the outbox in MariaDB: one by default, each fault and
// rounds of several in the soak.
func TestChaos_MariaDB(t *testing.T) {
	t.Parallel()
	soak := tier.Soaking()
	for _, f := range faults {
		if f.needs != nil || !soak && f.name != "the database crashes" {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			newStage(t, plan{maria: true}).play(f)
		})
	}
	if !soak {
		return
	}
	for n := range tier.Scale(2, 10) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			newStage(t, plan{maria: true, changes: true, seed: cmp.Or(seedFromEnvironment()+uint64(n), 1)}).playRandom()
		})
	}
}

// mariadb is the database of a stage, with the administrator's connections.
type mariadb struct {
	*testenv.MySQLServer
	db *sql.DB
}

// newMariaDB starts the server and makes the tables, with users that may do what the
// documentation says and no more.
func newMariaDB(s *stage) *mariadb {
	s.Helper()
	m := &mariadb{MySQLServer: testenv.StartMariaDB(s.T, testenv.MySQLConfig{})}
	url := m.Database(s.T)
	s.database = url[strings.LastIndexByte(url, '/')+1:]
	s.writer, s.relayer = m.User(s.T), m.User(s.T)
	postrider(s.T, "migrate", "up", "--database", url)
	m.Exec(s.T, "USE "+s.database+";"+postrider(s.T, "grants", "--database", url, "--writer", s.writer, "--relay", s.relayer)+
		"CREATE TABLE account (name VARCHAR(50) PRIMARY KEY, version BIGINT NOT NULL);"+
		"CREATE TABLE truth (event_id VARCHAR(36) PRIMARY KEY, topic TEXT NOT NULL, `key` TEXT NOT NULL, version BIGINT NOT NULL, due DATETIME(6));"+
		"GRANT SELECT, UPDATE ON account TO "+s.writer+"; GRANT INSERT ON truth TO "+s.writer)
	for n := range accounts {
		m.Exec(s.T, fmt.Sprintf("INSERT INTO %s.account VALUES ('account-%d', 0)", s.database, n+1))
	}
	m.db = m.open(s.T, "", s.database)
	return m
}

// open makes a pool for a user, the administrator if that is empty.
func (m *mariadb) open(t testing.TB, user, database string) *sql.DB {
	t.Helper()
	cfg, err := mysql.ParseURL(m.URL(user, database))
	if err != nil {
		t.Fatal(err)
	}
	cfg.ParseTime, cfg.Logger, cfg.ClientFoundRows = true, silent{}, true
	connector, err := driver.NewConnector(cfg)
	if err != nil {
		t.Fatal(err)
	}
	db := sql.OpenDB(connector)
	t.Cleanup(func() { db.Close() })
	return db
}

// silent keeps the driver from saying that a server is gone.
type silent struct{}

func (silent) Print(...any) {}

// truth reads the committed events.
func (m *mariadb) truth(s *stage) map[string]fact {
	s.Helper()
	facts := map[string]fact{}
	err := sqldialect.Each(s.Context(), m.db, "SELECT event_id, topic, `key`, version, due FROM truth", nil, func(scan sqldialect.Scan) error {
		var id string
		var f fact
		err := scan(&id, &f.topic, &f.key, &f.version, &f.due)
		facts[id] = f
		return err
	})
	if err != nil {
		s.Fatal(err)
	}
	return facts
}

// transactionMariaDB is transaction for MariaDB: accounts are locked and raised, events
// written last, some of it taken back to a savepoint.
func (w *writer) transactionMariaDB(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if w.pool == nil {
		w.pool = w.stage.maria.open(w.stage.T, w.stage.writer, w.stage.database)
	}
	tx, err := w.pool.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return err
	}
	defer tx.Rollback()
	var ids []string
	for _, n := range w.accounts() {
		made, err := w.changeMariaDB(ctx, tx, fmt.Sprintf("account-%d", n))
		if ids = append(ids, made...); err != nil {
			return err
		}
	}
	var others []change
	if w.rng.IntN(5) == 0 {
		others = append(others, w.event("", 0))
	}
	if w.rng.IntN(10) == 0 {
		c := w.event(fmt.Sprintf("later-%d", w.rng.IntN(5)), 0)
		c.event.AvailableAt = time.Now().Add(time.Duration(w.rng.IntN(1500)) * time.Millisecond)
		others = append(others, c)
	}
	made, err := w.insertMariaDB(ctx, tx, others)
	if ids = append(ids, made...); err != nil {
		return err
	}
	w.linger()
	if w.rng.IntN(10) == 0 {
		return tx.Rollback()
	}
	w.stage.ledger.put(ids, unknown)
	if err := tx.Commit(); err != nil {
		return err
	}
	w.stage.ledger.put(ids, committed)
	return nil
}

func (w *writer) changeMariaDB(ctx context.Context, tx *sql.Tx, name string) (ids []string, err error) {
	undo := w.rng.IntN(20) == 0
	if undo {
		if _, err := tx.ExecContext(ctx, "SAVEPOINT undo"); err != nil {
			return nil, err
		}
	}
	var version int64
	if err := tx.QueryRowContext(ctx, "SELECT version FROM account WHERE name = ? FOR UPDATE", name).Scan(&version); err != nil {
		return nil, err
	}
	var changes []change
	for range 1 + w.rng.IntN(3) {
		version++
		changes = append(changes, w.event(name, version))
	}
	if _, err := tx.ExecContext(ctx, "UPDATE account SET version = ? WHERE name = ?", version, name); err != nil {
		return nil, err
	}
	ids, err = w.insertMariaDB(ctx, tx, changes)
	if err != nil || !undo {
		return ids, err
	}
	_, err = tx.ExecContext(ctx, "ROLLBACK TO SAVEPOINT undo")
	return nil, err
}

// insertMariaDB writes events and notes them in the table of truth.
func (w *writer) insertMariaDB(ctx context.Context, tx *sql.Tx, changes []change) (ids []string, err error) {
	events := make([]outbox.Event, len(changes))
	for i, c := range changes {
		events[i] = c.event
		ids = append(ids, c.event.ID.String())
	}
	w.stage.ledger.put(ids, rolledBack)
	err = w.outbox.Write(ctx, tx, events...)
	for _, c := range changes {
		var due any
		if !c.event.AvailableAt.IsZero() {
			due = c.event.AvailableAt.UTC().Format("2006-01-02 15:04:05.000000")
		}
		_, noted := tx.ExecContext(ctx, "INSERT INTO truth VALUES (?, ?, ?, ?, ?)", c.event.ID.String(), c.event.Topic, c.event.Key, c.version, due)
		err = errors.Join(err, noted)
	}
	return ids, err
}
