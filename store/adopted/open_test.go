package adopted

import (
	"database/sql"
	"net/url"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// A relay exits on a final error. The connection breaks at each request of Open in turn, which
// includes the requests of the store for Postrider's own tables.
func TestOpen_ABrokenConnectionIsNoFinalError(t *testing.T) {
	t.Parallel()
	for kind, database := range map[string]func(testing.TB) *database{
		"postgres": func(t testing.TB) *database { return newPostgres(t).schema(t) },
		"mariadb":  newMariaDB,
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			d := database(t)
			d.create(t, "events", plain, "SELECT, UPDATE")
			server, err := url.Parse(d.url)
			must(t, err)
			proxy := testenv.Proxy(t, server.Host)
			d.url = proxy.URL(t, d.url)
			d.connect = func(t testing.TB) *sql.DB {
				if d.dialect == outbox.MySQL {
					return openMySQL(t, d.url, false)
				}
				return openPostgres(t, d.url)
			}
			failures := 0
			for n := 1; ; n++ {
				s := d.store(t, Config{Table: "events", Mapping: plainMapping})
				wasCut := proxy.CutAt(n)
				_, err := s.Open(t.Context())
				if !wasCut() {
					must(t, err)
					break
				}
				if err != nil {
					failures++
				}
				if relay.IsMisconfigured(err) {
					t.Errorf("cut at request %d: final error %v", n, err)
				}
				_ = s.Close()
			}
			if failures == 0 {
				t.Error("no broken connection made Open fail")
			}
		})
	}
}
