//go:build linux

package compare

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"
	"github.com/postrider/postrider/internal/db/mysql/mysqlurl"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

func startMySQL(t *testing.T) *testenv.MySQLServer {
	return testenv.StartMySQL(t, testenv.MySQLConfig{Options: []string{
		"--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1", "--innodb-flush-method=O_DIRECT", "--innodb-doublewrite=ON",
		"--innodb-use-native-aio=1", "--innodb-buffer-pool-size=1G", "--loose-innodb-redo-log-capacity=1G",
		"--net-write-timeout=3600", // Debezium is suspended while a backlog is written
	}})
}

// mysqlVersion leaves out the patch level.
func mysqlVersion(t *testing.T, server *testenv.MySQLServer) (version string) {
	cfg, err := mysqlurl.Parse(server.Database(t))
	testutil.Must(t, err)
	dialer, err := mysqlurl.NewConnector(cfg)
	testutil.Must(t, err)
	db := sql.OpenDB(dialer)
	defer db.Close()
	testutil.Must(t, db.QueryRowContext(t.Context(), "SELECT SUBSTRING_INDEX(VERSION(), '.', 2)").Scan(&version))
	return version
}

func onMySQL() []contestant {
	standard, noHistory, tailing := postrider("postrider-mysql"), withoutHistory("postrider-mysql-0s"), postrider("postrider-mysql-tail")
	noHistory.phases = []phase{drain, highest}
	tailing.phases, tailing.tails = []phase{steady}, true
	for _, c := range []*contestant{&standard, &noHistory, &tailing} {
		c.database, c.columns = report.MySQL, "topic, `key`, type, payload"
	}
	return []contestant{standard, debeziumOnMySQL("longtext"), noHistory, loopOnMySQL(), tailing}
}

func loopOnMySQL() contestant {
	c := loop()
	c.name, c.database, c.columns = "loop-mysql", report.MySQL, "topic, `key`, type, payload"
	c.phases = []phase{drain, highest}
	c.create = func(r *run) {
		r.database.(mysqlDatabase).exec("CREATE TABLE outbox (id bigint AUTO_INCREMENT PRIMARY KEY, topic text NOT NULL, `key` text NOT NULL, " +
			"type text NOT NULL, payload longblob NOT NULL, created_at datetime(6) NOT NULL DEFAULT NOW(6))")
	}
	return c
}

// debeziumOnMySQL starts before the first backlog, because MySQL has no slot to keep its position.
func debeziumOnMySQL(payloadType string) contestant {
	c := debezium("debezium-mysql", func(r *run) *exec.Cmd { return embeddedEngine(r, mysqlConnector(r)) })
	c.database = report.MySQL
	c.create = func(r *run) {
		d := r.database.(mysqlDatabase)
		d.exec(`CREATE TABLE outbox (id char(36) CHARACTER SET ascii PRIMARY KEY DEFAULT (UUID()), aggregatetype varchar(255) NOT NULL,
			aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload ` + payloadType + ")")
		r.startRelays()
		r.await("Debezium to read the binary log", func() bool { return len(d.logReaders()) > 0 })
	}
	return c
}

func mysqlConnector(r *run) string {
	u, err := url.Parse(r.url)
	r.check(err)
	password, _ := u.User.Password()
	return fmt.Sprintf(`connector.class=io.debezium.connector.mysql.MySqlConnector
database.hostname=%s
database.port=%s
database.user=%s
database.password=%s
database.include.list=%s
table.include.list=%[5]s.outbox
database.server.id=2
database.ssl.mode=disabled
driver.allowPublicKeyRetrieval=true
driver.connectionTimeZone=UTC
connect.keep.alive=false
include.schema.changes=false
schema.history.internal=io.debezium.storage.file.history.FileSchemaHistory
schema.history.internal.file.filename=%[6]s
schema.history.internal.store.only.captured.tables.ddl=true
`, u.Hostname(), u.Port(), u.User.Username(), password, strings.TrimPrefix(u.Path, "/"), filepath.Join(r.dir, "schemas")) + commonSettings
}

type mysqlDatabase struct {
	r  *run
	db *sql.DB
}

// countsTable turns a JSON array into rows, numbered from 1.
const countsTable = "JSON_TABLE(?, '$[*]' COLUMNS (place FOR ORDINALITY, n int PATH '$')) c"

// openMySQL creates a database with the business tables, and points the run at it.
func openMySQL(r *run) database {
	r.url = r.mysql.Database(r.t) + "?ssl-mode=DISABLED" // as for Debezium
	cfg, err := mysqlurl.Parse(r.url)
	r.check(err)
	cfg.InterpolateParams = true
	dialer, err := mysqlurl.NewConnector(cfg)
	r.check(err)
	d := mysqlDatabase{r: r, db: sql.OpenDB(dialer)}
	r.t.Cleanup(func() { r.check(d.db.Close()) })
	d.db.SetMaxOpenConns(connections)
	d.db.SetMaxIdleConns(connections)

	var pidFile string
	r.check(d.db.QueryRowContext(r.t.Context(), "SELECT @@pid_file, DATABASE()").Scan(&pidFile, &r.topic))
	pid, err := os.ReadFile(pidFile)
	r.check(err)
	r.serverPID, err = strconv.Atoi(strings.TrimSpace(string(pid)))
	r.check(err)

	d.exec("CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL DEFAULT 0, events int NOT NULL)")
	d.setEventCounts(make([]int, accounts))
	d.exec(`CREATE TABLE orders (id bigint AUTO_INCREMENT PRIMARY KEY, account int NOT NULL, amount bigint NOT NULL, status text NOT NULL,
		created_at datetime(6) NOT NULL DEFAULT NOW(6))`)
	return d
}

func (d mysqlDatabase) placeOrder(e *event) (committing time.Time, err error) {
	ctx := d.r.t.Context()
	tx, err := d.db.BeginTx(ctx, nil)
	if err != nil {
		return committing, err
	}
	defer tx.Rollback()
	// LAST_INSERT_ID stands in for RETURNING.
	updated, err := tx.ExecContext(ctx, "UPDATE account SET balance = balance + 10, events = LAST_INSERT_ID(events + 1) WHERE id = ?", e.Account)
	if err != nil {
		return committing, err
	}
	nth, err := updated.LastInsertId()
	if e.Nth = int(nth); err == nil {
		_, err = tx.ExecContext(ctx, "INSERT INTO orders (account, amount, status) VALUES (?, 10, 'placed')", e.Account)
	}
	if err == nil {
		_, err = tx.ExecContext(ctx, d.insert(1), d.r.topic, strconv.Itoa(e.Account), string(e.payload()))
	}
	if err != nil {
		return committing, err
	}
	return time.Now(), tx.Commit()
}

// insert takes the topic, key and payload of each event.
func (d mysqlDatabase) insert(events int) string {
	const values = "(?, ?, 'OrderPlaced', ?)"
	return "INSERT INTO outbox (" + d.r.c.columns + ") VALUES " + values + strings.Repeat(", "+values, events-1)
}

func (d mysqlDatabase) insertEvents(keys []string, payloads [][]byte) {
	var args []any
	for i, key := range keys {
		args = append(args, d.r.topic, key, string(payloads[i]))
	}
	d.exec(d.insert(len(keys)), args...)
}

func (d mysqlDatabase) eventCounts() []int {
	return d.integers("SELECT events FROM account ORDER BY id")
}

// setEventCounts also creates the accounts.
func (d mysqlDatabase) setEventCounts(counts []int) {
	list, err := json.Marshal(counts)
	d.r.check(err)
	d.exec("INSERT INTO account (id, events) SELECT c.place - 1, c.n FROM "+countsTable+" ON DUPLICATE KEY UPDATE events = c.n", string(list))
}

// deleteEvents avoids the default isolation level, whose locks on gaps would hold up the writers. Without
// a last id, the statement would follow the writers.
func (d mysqlDatabase) deleteEvents(deleted *atomic.Int64) {
	ctx := d.r.t.Context()
	tx, err := d.db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	d.r.check(err)
	var last sql.NullString
	d.r.check(tx.QueryRowContext(ctx, "SELECT max(id) FROM outbox").Scan(&last))
	result, err := tx.ExecContext(ctx, "DELETE FROM outbox WHERE id <= ?", last)
	d.r.check(err)
	rows, err := result.RowsAffected()
	d.r.check(err)
	d.r.check(tx.Commit())
	deleted.Add(rows)
}

func (d mysqlDatabase) isEmpty() bool { return len(d.integers("SELECT 1 FROM outbox LIMIT 1")) == 0 }

func (d mysqlDatabase) hasHistory() bool {
	return len(d.integers("SELECT 1 FROM outbox_delivered LIMIT 1")) > 0
}

func (d mysqlDatabase) analyze() { d.exec("ANALYZE LOCAL TABLE account, orders, outbox") }

// releaseLog ends the sessions that read the binary log, which outlive a killed client.
func (d mysqlDatabase) releaseLog() {
	d.r.await("the readers of the binary log to end", func() bool {
		readers := d.logReaders()
		for _, id := range readers {
			_, _ = d.db.ExecContext(context.WithoutCancel(d.r.t.Context()), "KILL ?", id) // it may have ended
		}
		return len(readers) == 0
	})
}

func (d mysqlDatabase) logReaders() []int {
	return d.integers("SELECT id FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'")
}

func (d mysqlDatabase) exec(query string, args ...any) {
	d.r.t.Helper()
	_, err := d.db.ExecContext(d.r.t.Context(), query, args...)
	d.r.check(err)
}

func (d mysqlDatabase) integers(query string) (values []int) {
	d.r.t.Helper()
	rows, err := d.db.QueryContext(context.WithoutCancel(d.r.t.Context()), query)
	d.r.check(err)
	defer rows.Close()
	for rows.Next() {
		var n int
		d.r.check(rows.Scan(&n))
		values = append(values, n)
	}
	d.r.check(rows.Err())
	return values
}
