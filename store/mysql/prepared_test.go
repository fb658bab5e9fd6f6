package mysql

import (
	"context"
	sqldriver "database/sql/driver"
	"errors"
	"io"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
)

func TestPrepared_OnceForEachConnection(t *testing.T) {
	onBothWith(t, "MariaDB MySQL", func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		ctx := silence.With(t.Context(), silence.Limits{Relay: time.Minute})
		const fetches = 5
		fetch := func() {
			for i := range fetches {
				_, err := store.Fetch(ctx, storeapi.FetchQuery{Rows: 10 + i, Peek: i%2 == 0, Lanes: &driver.Lanes{uint64(i)}, Skip: []storeapi.RowID{storeapi.IntID(int64(1 + i))}})
				must(t, err)
			}
		}
		for variable, want := range map[string]int{"Com_stmt_prepare": 1, "Com_stmt_execute": fetches, "Com_select": fetches, "Com_set_option": 1} {
			// A new connection has set its own options before the count begins.
			if got := counted(t, store, variable, fetch); got != want {
				t.Errorf("%s rose by %d, want %d", variable, got, want)
			}
		}

		closed := counted(t, store, "Com_stmt_close", func() {
			for topics := range 3 * maxPrepared {
				fetchRows(t, store, storeapi.FetchQuery{Peek: true, Without: make([]string, topics)})
			}
		})
		if closed != 2*maxPrepared {
			t.Errorf("%d of %d statements were closed", closed, 3*maxPrepared)
		}

		_, _, err := store.Floors(t.Context(), storeapi.FloorQuery{})
		must(t, err)
		store.floorer.askedAt.Store(new(time.Now().Add(time.Hour))) // however slow the machine is
		if prepared := counted(t, store, "Com_stmt_execute", fetch); prepared != 0 {
			t.Errorf("%d fetches had no label while the relay waited for floors", prepared)
		}
	})
}

// The commands of the client protocol.
const (
	commandPrepare = 0x16
	commandExecute = 0x17
)

func TestPrepared_AProxyThatCannotPrepareChangesNothing(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		s.Exec(t, insertEvent)
		for name, p := range map[string]*limitedProxy{
			"refuses":  {command: commandPrepare},
			"forgets":  {command: commandExecute},
			"hangs up": {command: commandPrepare, hangsUp: true},
		} {
			store := s.open(t, func(c *Config) { c.URL = p.listen(t, c.URL) })
			for range 3 {
				if f := fetchRows(t, store, storeapi.FetchQuery{Peek: true}); len(f.Rows) != 1 || string(f.Rows[0].Payload) != "x" {
					t.Errorf("a proxy that %s: %+v", name, f)
				}
			}
			if _, selects := peekAfter(t, store); selects != 1 || p.met.Load() != 1 {
				t.Errorf("a proxy that %s met %d attempts, and a peek takes %d statements", name, p.met.Load(), selects)
			}
		}
	})
}

// limitedProxy forwards all commands but one.
type limitedProxy struct {
	command byte
	hangsUp bool
	met     atomic.Int64
}

// listen returns the URL that leads through the proxy.
func (p *limitedProxy) listen(t *testing.T, serverURL string) string {
	u, err := url.Parse(serverURL)
	must(t, err)
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	must(t, err)
	address := u.Host
	var running sync.WaitGroup
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			defer client.Close()
			running.Go(func() { p.serve(client, address) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})
	u.Host, u.RawQuery = listener.Addr().String(), "ssl-mode=DISABLED"
	return u.String()
}

func (p *limitedProxy) serve(client net.Conn, address string) {
	var replies sync.WaitGroup
	defer replies.Wait()
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	replies.Go(func() { _, _ = io.Copy(client, server) })
	const unknownCommand = "\xff\x17\x04#08S01Unknown command"
	for header := make([]byte, 4); ; {
		if _, err := io.ReadFull(client, header); err != nil {
			return
		}
		body := make([]byte, int(header[0])|int(header[1])<<8|int(header[2])<<16)
		if _, err := io.ReadFull(client, body); err != nil {
			return
		}
		if isCommand := header[3] == 0 && len(body) > 0; !isCommand || body[0] != p.command {
			_, _ = server.Write(append(header, body...))
			continue
		}
		p.met.Add(1)
		if p.hangsUp {
			return
		}
		_, _ = client.Write(append([]byte{byte(len(unknownCommand)), 0, 0, 1}, unknownCommand...))
	}
}

func TestPreparing_IsTriedAgainEverMoreRarely(t *testing.T) {
	var p preparing
	now := time.Now()
	fail := func(want time.Duration) {
		t.Helper()
		p.note(errPrepared, now)
		now = now.Add(want)
		if p.allowed(now.Add(-time.Second)) || !p.allowed(now) {
			t.Errorf("texts are not sent for %v", want)
		}
	}
	for failures := range 20 {
		fail(min(firstTextTime<<failures, longestTextTime))
	}
	p.note(errors.New("of the answer's reader"), now)
	fail(firstTextTime)
}

// failingStatement is a connection whose only statement returns what fail does.
type failingStatement struct {
	sqldriver.Conn
	sqldriver.Stmt
	fail func() error
}

func (s failingStatement) Close() error { return nil }

func (s failingStatement) PrepareContext(context.Context, string) (sqldriver.Stmt, error) {
	return s, nil
}

func (s failingStatement) QueryContext(context.Context, []sqldriver.NamedValue) (sqldriver.Rows, error) {
	return nil, s.fail()
}

func TestPrepared_OnlyARefusalTurnsItOff(t *testing.T) {
	for name, c := range map[string]struct {
		err             error
		hasRun, refusal bool
	}{
		"too many statements":     {err: &mysql.MySQLError{Number: 1461}, refusal: true},
		"forgotten":               {err: &mysql.MySQLError{Number: 1243}, hasRun: true, refusal: true},
		"hung up at once":         {err: mysql.ErrInvalidConn, refusal: true},
		"hung up later":           {err: mysql.ErrInvalidConn, hasRun: true},
		"not sent":                {err: sqldriver.ErrBadConn, hasRun: true},
		"reset":                   {err: &net.OpError{Op: "write", Err: io.ErrClosedPipe}, hasRun: true},
		"connection killed":       {err: &mysql.MySQLError{Number: 1927}, hasRun: true},
		"query killed":            {err: &mysql.MySQLError{Number: 1317}},
		"shutdown":                {err: &mysql.MySQLError{Number: 1053}},
		"lock timeout":            {err: &mysql.MySQLError{Number: 1205}},
		"the context is canceled": {err: context.Canceled},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		stmt := failingStatement{fail: func() error {
			if errors.Is(c.err, context.Canceled) {
				cancel()
			}
			return c.err
		}}
		own := &conn{pooled: &pooledConn{Conn: stmt, prepared: map[string]sqldriver.Stmt{}}}
		if c.hasRun {
			own.pooled.prepared["SELECT 1"] = stmt
		}
		err := own.queryPrepared(ctx, template{text: "SELECT 1"}, nil)
		cancel()
		var p preparing
		now := time.Now()
		p.note(err, now)
		if !errors.Is(err, c.err) || p.allowed(now) == c.refusal {
			t.Errorf("%s: %v; preparing is allowed: %t", name, err, p.allowed(now))
		}
	}
}
