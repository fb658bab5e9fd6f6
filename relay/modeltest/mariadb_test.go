package modeltest

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	driver "github.com/go-sql-driver/mysql"
	"pgregory.net/rapid"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/store/mysql"
)

// # A real server in virtual time
//
// Virtual time stands still while a goroutine waits for the network, so a statement
// takes none, however slow the machine is. And a session of MariaDB can be told what
// time it is. With that the same histories run on store/mysql and are held against the
// same model: one of each kind, and in a soak as many as rapid draws.

func TestModel_S01_S10_S44_MariaDB(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	driver.RegisterDialContext("tcp", func(_ context.Context, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(context.Background(), "tcp", addr) // a virtual deadline means nothing to the kernel
		return &clocked{Conn: conn}, err
	})
	for name, draw := range map[string]func(*rapid.T) history{"shared lanes": drawShared, "no fault": drawFaultless, "no leases": drawLeaseless} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := testenv.MariaDB(t).Database(t) + "?ssl-mode=DISABLED"
			outboxes := 0
			histories := rapid.Custom(func(rt *rapid.T) history {
				h := draw(rt)
				h.open = func(t *testing.T) database { outboxes++; return openMariaDB(t, url, outboxes) }
				// These need a hand inside the database.
				h.resolves = false
				h.steps = slices.DeleteFunc(h.steps, func(s step) bool { return s.op == "failover" || s.op == "hang up" })
				return h
			})
			if tier.Soaking() {
				rapid.Check(t, func(rt *rapid.T) { histories.Draw(rt, "history").must(t, rt) })
				return
			}
			var h history
			for seed := 0; len(h.steps) < 40; seed++ {
				h = histories.Example(seed)
			}
			h.perEvent = min(h.perEvent, time.Millisecond) // each virtual second costs real polls
			if breaches := h.play(t); len(breaches) > 0 {
				t.Errorf("%v%s", h, strings.Join(breaches, "\n"))
			}
		})
	}
}

// clocked is a connection that sets its session's clock before each query.
type clocked struct {
	net.Conn
	told time.Time
}

// Write gets whole packets: three bytes of length, their number, a command, its text.
func (c *clocked) Write(packet []byte) (int, error) {
	const header, query, ok = 4, 3, 0
	if now := time.Now(); len(packet) > header && packet[3] == 0 && packet[header] == query && !now.Equal(c.told) {
		// The server reads a float and cuts it off: half a microsecond keeps the last digit.
		text := fmt.Sprintf("SET timestamp = %d.%06d5", now.Unix(), now.Nanosecond()/1000)
		if _, err := c.Conn.Write(append([]byte{byte(len(text) + 1), 0, 0, 0, query}, text...)); err != nil {
			return 0, err
		}
		head := make([]byte, header)
		if _, err := io.ReadFull(c.Conn, head); err != nil {
			return 0, err
		}
		reply := make([]byte, int(head[0])|int(head[1])<<8)
		if _, err := io.ReadFull(c.Conn, reply); err != nil || reply[0] != ok {
			return 0, fmt.Errorf("set the clock: %q: %w", reply, err)
		}
		c.told = now
	}
	return c.Conn.Write(packet)
}

// mariaDB is an outbox on that server.
type mariaDB struct {
	storetest.SQL
	t   *testing.T
	url string
}

func openMariaDB(t *testing.T, url string, n int) mariaDB {
	cfg, err := mysql.ParseURL(url)
	testutil.Must(t, err)
	cfg.MultiStatements, cfg.InterpolateParams, cfg.ParseTime = true, true, true
	db, err := sql.Open("mysql", cfg.FormatDSN())
	testutil.Must(t, err)
	t.Cleanup(func() { db.Close() })
	names := outbox.Names{Prefix: fmt.Sprint("history_", n)}.WithDefaults(outbox.MySQL)
	var script strings.Builder
	testutil.Must(t, outbox.Print(&script, outbox.FormatSQL, outbox.MySQL, names, outbox.MigrationOptions{}))
	if _, err := db.ExecContext(t.Context(), script.String()); err != nil {
		t.Fatal(err)
	}
	return mariaDB{storetest.SQL{DB: db, Dialect: outbox.MySQL, Names: names}, t, url}
}

func (m mariaDB) connect() relay.Store {
	// The server waits for locks by the real clock, a sixth of this.
	s, err := mysql.New(mysql.Config{URL: m.url, Names: m.Names, StatementTimeout: 10 * time.Minute})
	testutil.Must(m.t, err)
	m.t.Cleanup(func() { s.Close() })
	return s
}

func (m mariaDB) begin() transaction { return mariaTx{m.t, m.Begin(m.t)} }

type mariaTx struct {
	t  *testing.T
	tx storetest.Tx
}

func (x mariaTx) Insert(rows ...relay.Row) []relay.Row { return x.tx.Insert(x.t, rows...) }
func (x mariaTx) Rollback()                            { x.tx.Rollback(x.t) }
func (x mariaTx) Commit() error                        { x.tx.Commit(x.t); return nil }

func (m mariaDB) Pending() []relay.Row {
	return read(m, "'' FROM {{outbox}}", func(r relay.Row, _ string) relay.Row { return r })
}

func (m mariaDB) Held() []memory.Held {
	return read(m, "held FROM {{outbox}} WHERE held IS NOT NULL", func(r relay.Row, held string) memory.Held {
		return memory.Held{Row: r, State: storeapi.Held(held)}
	})
}

func (m mariaDB) Dead() []memory.Dead {
	return read(m, "cause FROM {{dead}}", func(r relay.Row, cause string) memory.Dead { return memory.Dead{Row: r, Cause: cause} })
}

func (m mariaDB) Delivered() []memory.Delivered {
	return read(m, "'' FROM {{delivered}}", func(r relay.Row, _ string) memory.Delivered { return memory.Delivered{Row: r} })
}

// read returns rows by id. from is one more column, and the table.
func read[T any](m mariaDB, from string, as func(relay.Row, string) T) (all []T) {
	rows, err := m.DB.QueryContext(m.t.Context(), m.Names.Expand(outbox.MySQL,
		"SELECT id, topic, `key`, payload, queued_at, attempts, coalesce(last_error, ''), "+from+" ORDER BY id"))
	testutil.Must(m.t, err)
	defer rows.Close()
	for rows.Next() {
		var r relay.Row
		var more string
		testutil.Must(m.t, rows.Scan(&r.ID.Lo, &r.Topic, &r.Key.Key, &r.Payload, &r.Queued, &r.Attempts, &r.LastError, &more))
		all = append(all, as(r, more))
	}
	testutil.Must(m.t, rows.Err())
	return all
}
