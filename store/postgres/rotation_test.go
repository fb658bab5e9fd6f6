package postgres

import (
	"context"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
)

// TestS75_PasswordRotatedUnderLoad: the relay's password changes on the server,
// over TLS and while events flow, before the relay has the new one. Nothing is
// charged with that, and the relay goes on by itself when its URL holds it.
func TestS75_PasswordRotatedUnderLoad(t *testing.T) {
	t.Parallel()
	pg := testenv.StartPostgres(t, testenv.PGConfig{TLS: true})
	s := newSetup(t, option{in: newDatabase(t, databaseOption{pg: pg})})
	login := func(password string) string {
		u, err := url.Parse(s.relay)
		must(t, err)
		u.User = url.UserPassword(s.relayRole, password)
		u.RawQuery = url.Values{"sslmode": {"verify-full"}, "sslrootcert": {pg.CAFile()}}.Encode()
		return u.String()
	}
	var current atomic.Pointer[string]
	current.Store(new(login(testenv.Password)))
	var asked atomic.Int64
	store := s.store(t, func(c *Config) {
		c.URL, c.DirectURL = "", ""
		c.URLFunc = func(context.Context) (string, error) { asked.Add(1); return *current.Load(), nil }
	})
	broker := memory.NewBroker(memory.ServerConfig{})
	r, err := relay.New(spec.Config{
		Databases: []spec.Database{{Name: "db", Store: store}},
		Brokers:   map[string]driver.Broker{"default": broker},
		Routes:    []spec.Route{{MaxAttempts: 1, OnFailure: spec.OnFailureDeadLetter}},
	})
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()

	written := 0
	more := func() { s.insert(t, 10); written += 10 }
	eventually(t, "delivered events", func() bool { more(); return len(broker.Log()) >= 100 })
	if n := s.Count(t, `SELECT count(*) FROM pg_stat_activity a JOIN pg_stat_ssl USING (pid) WHERE a.usename = `+literal(s.relayRole)+` AND NOT ssl`); n > 0 {
		t.Errorf("%d connections of the relay without TLS", n)
	}
	s.Exec(t, `ALTER ROLE `+identifier(s.relayRole)+` PASSWORD 'second'`)
	s.Exec(t, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = `+literal(s.relayRole))
	before := asked.Load()
	eventually(t, "refused logins", func() bool { more(); return asked.Load() >= before+5 })
	current.Store(new(login("second")))

	seen := func() int {
		ids := map[string]bool{}
		for _, a := range broker.Log() {
			ids[a.Event.DedupID] = true
		}
		return len(ids)
	}
	eventually(t, "delivered rest", func() bool { return seen() == written })
	if n := s.Count(t, `SELECT count(*) FROM {{dead}}`); n > 0 {
		t.Errorf("%d dead letters of a password", n)
	}
}
