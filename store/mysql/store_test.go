package mysql

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

// A server that becomes read-only, as the old primary of a failover does, is named as
// that by every method, and served again when it takes writes.
func TestStore_NamesAReadOnlyServer(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMariaDB(t, testenv.MySQLConfig{})
	s := newSetup(t, newDatabase(t, server), outbox.Names{Prefix: "outbox"})
	var connections atomic.Int64
	store := s.open(t, func(c *Config) {
		url := c.URL
		c.URLFunc = func(context.Context) (string, error) { connections.Add(1); return url, nil }
	})
	f, err := store.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "me"}, Claim: spec.ClaimLanes})
	must(t, err)
	s.write(t, outbox.Event{Topic: "t"})
	rows := fetchRows(t, store, storeapi.FetchQuery{}).Rows
	server.Exec(t, "SET GLOBAL read_only = 1")
	for what, do := range map[string]func() error{
		"fetch": func() error { _, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 1}); return err },
		"settle": func() error {
			_, err := store.Settle(t.Context(), storeapi.Settlement{Delivered: []storeapi.Ref{rows[0].Ref}})
			return err
		},
		"renew": func() error { _, err := store.Renew(t.Context(), f, ""); return err },
		"open":  func() error { _, err := store.Open(t.Context()); return err },
	} {
		before := int64(0)
		for range 2 {
			before = connections.Load()
			if err := do(); errclass.TroubleOf(err) != "database: read-only" || errclass.IsMisconfigured(err) {
				t.Errorf("%s: %q, %v", what, errclass.TroubleOf(err), err)
			}
		}
		if connections.Load() == before {
			t.Errorf("%s: stays with the old primary, wherever the address leads by now", what)
		}
	}
	server.Exec(t, "SET GLOBAL read_only = 0")
	settleRows(t, store, fetchRows(t, store, storeapi.FetchQuery{}).Rows)
}

// A password that is rotated reaches the next connection, and TLS is checked as asked.
func TestStore_TLSAndARotatedPassword(t *testing.T) {
	t.Parallel()
	server := testenv.StartMariaDB(t, testenv.MySQLConfig{TLS: true})
	s := newSetup(t, newDatabase(t, server), outbox.Names{Prefix: "outbox"})
	url := server.URL(s.relayUser, s.database.name) + "?ssl-mode=VERIFY_IDENTITY&ssl-ca=" + server.CAFile()
	server.Exec(t, "ALTER USER "+s.relayUser+" REQUIRE SSL")
	store := s.open(t, func(c *Config) { c.URLFunc = func(context.Context) (string, error) { return url, nil } })
	server.Exec(t, "ALTER USER "+s.relayUser+" IDENTIFIED BY 'another'")
	url = strings.Replace(url, testenv.Password, "another", 1)
	server.Restart()
	s.write(t, outbox.Event{Topic: "t"})
	settleRows(t, store, fetchRows(t, store, storeapi.FetchQuery{}).Rows)
	if _, err := s.store(t, func(c *Config) { c.URL = server.URL(s.relayUser, s.database.name) + "?ssl-mode=VERIFY_IDENTITY" }).Open(t.Context()); err == nil {
		t.Error("a certificate of an unknown authority was taken")
	}
}

// More topics than a fetch visits, none with a row that may be sent: a Drain ends when a
// fetch says that there is no more.
func TestFetch_ManyTopicsWithNothingToSend(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		events := make([]outbox.Event, 2*maxTopics+50)
		for i := range events {
			events[i] = outbox.Event{Topic: fmt.Sprint(i), AvailableAt: time.Now().Add(time.Hour)}
		}
		s.write(t, events...)
		for fetches := 1; fetchRows(t, store, storeapi.FetchQuery{}).More; fetches++ {
			if fetches == 10 {
				t.Fatal("there is more for ever")
			}
		}
		s.write(t, outbox.Event{Topic: "7"})
		for fetches := 1; ; fetches++ {
			if f := fetchRows(t, store, storeapi.FetchQuery{}); len(f.Rows) == 1 {
				break
			} else if fetches == 10 {
				t.Fatal("a row was not found")
			}
		}
	})
}

// A fetch that read far more than it can use gives up its connection. It does so once.
func TestFetch_LearnsHowLargeRowsAre(t *testing.T) {
	t.Parallel()
	s := newSetup(t, newDatabase(t, testenv.MariaDB(t)), outbox.Names{})
	var connections atomic.Int64
	store := s.open(t, func(c *Config) {
		url := c.URL
		c.URLFunc = func(context.Context) (string, error) { connections.Add(1); return url, nil }
	})
	event := outbox.Event{Topic: "t", Payload: make([]byte, 4<<20)}
	s.write(t, event, event, event, event, event, event, event)
	before := int64(0)
	for range 3 {
		before = connections.Load()
		if f := fetchRows(t, store, storeapi.FetchQuery{Bytes: 5 << 20}); len(f.Rows) != 1 || !f.More {
			t.Fatalf("%d rows, more %t", len(f.Rows), f.More)
		}
	}
	if connections.Load() != before {
		t.Error("each fetch loses a connection")
	}
}

// A TRUNCATE gives ids again, also those of rows that this store has settled.
func TestFetch_FindsIDsThatCameAgain(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		s.Exec(t, "TRUNCATE TABLE {{outbox}}")
		store := s.open(t)
		s.write(t, outbox.Event{Topic: "t"}, outbox.Event{Topic: "t"}, outbox.Event{Topic: "t"})
		settleRows(t, store, fetchRows(t, store, storeapi.FetchQuery{}).Rows)
		s.Exec(t, "TRUNCATE TABLE {{outbox}}")
		s.write(t, outbox.Event{Topic: "t"}, outbox.Event{Topic: "t"})
		for range 2 {
			if f := fetchRows(t, store, storeapi.FetchQuery{}); len(f.Rows) != 2 {
				t.Fatalf("%d rows of 2", len(f.Rows))
			}
		}
	})
}

// A server that hangs takes connections and says nothing. A pool that makes one for whoever
// waits has no context that ends: the place would be lost, wherever the address leads by then.
func TestConnector_GivesUpAServerThatSaysNothing(t *testing.T) {
	t.Parallel()
	server := testenv.MariaDB(t)
	proxy := testenv.Proxy(t, server.Addr())
	proxy.Pause()
	c := mysqlserver.Connector{Settings: connector{cfg: Config{URL: proxy.URL(t, server.URL("", "mysql")), ConnectTimeout: time.Second}}.settings}
	done := make(chan error, 1)
	go func() { _, err := c.Connect(context.Background()); done <- err }()
	select {
	case err := <-done:
		if err == nil {
			t.Error("connected")
		}
	case <-time.After(time.Minute):
		t.Error("still waits")
	}
}

// A COMMIT may take long, on a disk that stalls or for a replica that is away: it is the
// last statement of a text and has no answer.
func TestStore_TheLastStatementIsBoundedInTime(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		store := newSetup(t, d, outbox.Names{}).store(t, func(c *Config) { c.StatementTimeout = time.Second })
		eventually(t, "opened within that time", func() bool { _, err := store.Open(t.Context()); return err == nil })
		if err := store.db.run(t.Context(), work, "SELECT 1; DO SLEEP(120)", func(row) error { return nil }); err == nil {
			t.Error("waited for it to the end")
		}
	})
}

// Thousands of failures with words of their own are more than a server takes at once.
func TestSettle_ManyLongErrors(t *testing.T) {
	tier.Full(t)
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		fill(t, s, 1500, 1500, 1)
		var batch storeapi.Settlement
		for i, r := range fetchRows(t, store, storeapi.FetchQuery{Rows: 1500}).Rows {
			cause := fmt.Sprint(i) + strings.Repeat("x", 1000)
			if i%2 == 0 {
				batch.Marks = append(batch.Marks, storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldRetry, Attempts: 1, Error: cause})
			} else {
				batch.Dead = append(batch.Dead, storeapi.Death{Ref: r.Ref, Class: "permanent", Cause: cause})
			}
		}
		if out, err := store.Settle(t.Context(), batch); err != nil || out.Missed != 0 || len(batch.Dead) == 0 {
			t.Errorf("%+v, %v", out, err)
		}
	})
}
