package postgres

import (
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/test/testenv"
)

func TestSeveralHosts(t *testing.T) {
	t.Parallel()
	pg := testenv.StartPostgres(t, testenv.PGConfig{})
	s := newDatabase(t, databaseOption{pg: pg}).tailed(t)
	standby := pg.Standby(t)
	through := func(hosts ...string) func(*Config) {
		return func(c *Config) {
			c.URL, c.ConnectTimeout = strings.Replace(s.relay, pg.Addr(), strings.Join(hosts, ","), 1), 6*time.Second
		}
	}
	reached := func(t *testing.T, hosts ...string) string {
		var c Config
		through(hosts...)(&c)
		cc, err := c.connConfig(t.Context())
		must(t, err)
		conn, err := pgconn.ConnectConfig(t.Context(), cc)
		must(t, err)
		defer closeNow(conn)
		return conn.Conn().RemoteAddr().String()
	}

	t.Run("a silent host gets only its share, and then comes last", func(t *testing.T) {
		silent := testenv.Proxy(t, pg.Addr())
		silent.Pause()
		s.open(t, through(silent.Addr(), pg.Addr()))
		silent.Resume()
		if got := reached(t, silent.Addr(), pg.Addr()); got != pg.Addr() {
			t.Errorf("began with %s", got)
		}
	})
	t.Run("a standby is taken only if there is no primary", func(t *testing.T) {
		if got := reached(t, standby.Addr(), pg.Addr()); got != pg.Addr() {
			t.Errorf("beside a primary: reached %s", got)
		}
		if got := reached(t, standby.Addr(), testenv.UnusedAddr(t)); got != standby.Addr() {
			t.Errorf("without a primary: reached %s", got)
		}
	})
}
