package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/wire"
)

// estate is a hub with its tenants.
type estate struct {
	hub  *setup
	stem string // of the tenants' schemas
}

func newEstate(t testing.TB, d *database) *estate {
	t.Helper()
	n := d.schemas.Add(1)
	e := &estate{stem: fmt.Sprintf(`T%d's/"`, n)} // S51: any name will do
	e.hub = newSetup(t, option{in: d, names: outbox.Names{Schema: fmt.Sprintf(`Hub's "%d"`, n)}})
	e.attach(t, e.hub)
	e.hub.Exec(t, HubGrants(e.hub.names, Roles{Relay: d.relayRole})[0])
	return e
}

func (e *estate) attach(t testing.TB, s *setup) *setup {
	t.Helper()
	s.pg.Exec(t, s.admin, "BEGIN;"+AttachSQL(s.names, e.hub.names.Schema)+"COMMIT")
	return s
}

func (e *estate) unattached(t testing.TB, name string) *setup {
	t.Helper()
	return newSetup(t, option{in: e.hub.database, names: outbox.Names{Schema: e.stem + name}, doorbell: outbox.DoorbellOff})
}

func (e *estate) tenant(t testing.TB, name string) *setup {
	t.Helper()
	return e.attach(t, e.unattached(t, name))
}

// open opens a store that waits long for locks: on a busy machine any is held long.
func (e *estate) open(t testing.TB, change ...func(*SchemasConfig)) *Schemas {
	t.Helper()
	c := SchemasConfig{Hub: e.hub.names.Schema, LockTimeout: time.Minute, Config: Config{
		URL: e.hub.through(e.hub.relay), DirectURL: e.hub.relay, Names: outbox.Names{Schema: e.stem + "*"}, ConnectTimeout: time.Minute,
	}}
	for _, f := range change {
		f(&c)
	}
	s, err := NewSchemas(c)
	must(t, err)
	t.Cleanup(func() { s.Close() })
	if _, err := s.Open(t.Context()); err != nil {
		t.Fatalf("open: %v", err)
	}
	return s
}

func impatient(c *SchemasConfig) { c.LockTimeout = 0 }

// askEach makes the fetches that it takes to reach every schema at perFetch schemas each.
// Their time grows with the number of schemas, so they must not count against a deadline.
func askEach(t testing.TB, s *Schemas, q storeapi.FetchQuery, perFetch int) {
	t.Helper()
	for range len(s.where(func(*tenant) bool { return true })) / perFetch {
		ask(t, s, q)
	}
}

// rest fetches until all schemas were checked and no note is left.
func (e *estate) rest(t testing.TB, s *Schemas) {
	t.Helper()
	askEach(t, s, storeapi.FetchQuery{}, checksPerFetch)
	eventually(t, "no notes", func() bool {
		return !ask(t, s, storeapi.FetchQuery{}).More && e.hub.Count(t, `SELECT count(*) FROM {{outbox_note}} WHERE pending`) == 0
	})
}

func ask(t testing.TB, s *Schemas, q storeapi.FetchQuery) storeapi.Fetched {
	t.Helper()
	q.Rows = cmp.Or(q.Rows, 1000)
	f, err := s.Fetch(t.Context(), q)
	must(t, err)
	return f
}

// await fetches until the rows have exactly these payloads, which are given sorted.
func await(t testing.TB, s *Schemas, want ...string) (rows []storeapi.Row) {
	t.Helper()
	eventually(t, fmt.Sprint("rows ", want), func() bool {
		rows = ask(t, s, storeapi.FetchQuery{}).Rows
		return slices.Equal(payloadsOf(rows), want)
	})
	return rows
}

func payloadsOf(rows []storeapi.Row) (out []string) {
	for _, r := range rows {
		out = append(out, string(r.Payload))
	}
	slices.Sort(out)
	return out
}

func deliver(t testing.TB, s *Schemas, rows []storeapi.Row) storeapi.Settled {
	t.Helper()
	out, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refsOf(rows)})
	must(t, err)
	return out
}

// put writes events of one topic and key, with a writer's rights.
func (s *setup) put(t testing.TB, payloads ...string) {
	t.Helper()
	s.pg.Exec(t, s.writer, s.names.Expand(outbox.Postgres,
		`INSERT INTO {{outbox}} (topic, key, payload) VALUES ('t', 'k', '`+strings.Join(payloads, `'), ('t', 'k', '`)+`')`))
}

// lockOutbox holds the lock of an ALTER TABLE.
func (s *setup) lockOutbox(t testing.TB) (unlock func()) {
	t.Helper()
	tx, err := s.db.BeginTx(t.Context(), nil)
	if err == nil {
		_, err = tx.Exec(s.names.Expand(outbox.Postgres, `LOCK TABLE {{outbox}}`))
	}
	must(t, err)
	return func() { _ = tx.Rollback() }
}

func troubleOf(s *Schemas, of *setup) driver.SchemaTrouble {
	for _, trouble := range s.Troubles() {
		if trouble.Schema == of.names.Schema {
			return trouble
		}
	}
	return driver.SchemaTrouble{}
}

func relayOver(t testing.TB, s storeapi.Store, b driver.Broker, formerly ...string) *relay.Relay {
	t.Helper()
	r, err := relay.New(spec.Config{
		Databases: []spec.Database{{Name: "db", Store: s}}, Brokers: map[string]driver.Broker{"default": b},
		Routes: []spec.Route{{Formerly: formerly}}, Active: storeapi.AllLanes.Len(),
	})
	must(t, err)
	return r
}

func keepRunning(t testing.TB, r *relay.Relay) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- r.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// firstsOf lists the payloads of the first deliveries from a schema.
func firstsOf(b *memory.Broker, of *setup) (out []string) {
	seen := map[string]bool{}
	for _, e := range b.Log() {
		if e.Headers[wire.HeaderSchema] == of.names.Schema && !seen[e.Identity] {
			seen[e.Identity], out = true, append(out, string(e.Payload))
		}
	}
	return out
}
