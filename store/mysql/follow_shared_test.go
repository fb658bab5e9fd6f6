package mysql

import (
	"net/url"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/sighting"
	"github.com/postrider/postrider/internal/test/testenv"
)

func TestFollow_DatabasesShareALoginUnlessAProxyIsBetween(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		for address, shares := range map[string]bool{d.server.Addr(): true, testenv.Proxy(t, d.server.Addr()).Addr(): false} {
			connect := func(user, db string) *Store {
				u, err := url.Parse(d.server.URL(user, db))
				must(t, err)
				u.Host = address
				store, err := New(Config{URL: u.String(), ConnectTimeout: time.Minute})
				must(t, err)
				t.Cleanup(func() { store.Close() })
				return store
			}
			user := d.server.User(t)
			store, neighbor := connect(user, "information_schema"), connect("", "mysql")
			ctx := sighting.With(t.Context(), new(sighting.Board), time.Hour)
			for _, follower := range []*Store{store, neighbor, neighbor} {
				_, err := follower.Follow(ctx)
				must(t, err)
			}
			d.server.Exec(t, "ALTER USER "+user+" ACCOUNT LOCK")
			_, err := store.Follow(ctx)
			if shares != (err == nil) {
				t.Errorf("a check without the right to log in returned %v; want it shared: %t", err, shares)
			}
		}
	})
}
