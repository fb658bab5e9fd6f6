package mysql

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/internal/test/silencetest"
	"github.com/postrider/postrider/outbox"
)

func TestSilence(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		silencetest.Run(t, func(t *testing.T) silencetest.Outbox {
			s := newSetup(t, d, outbox.Names{})
			return silencetest.Outbox{
				URL: d.server.URL(d.relayUser, d.name), Admin: d.db, Insert: s.names.Expand(outbox.MySQL, insertEvent),
				Lock: s.names.Expand(outbox.MySQL, "LOCK TABLES {{outbox}} WRITE, {{relay}} WRITE, {{lane}} WRITE; UNLOCK TABLES"),
				Open: func(t *testing.T, url string, publishTimeout time.Duration) silencetest.Store {
					return s.open(t, func(c *Config) { c.URL, c.PublishTimeout = url, publishTimeout })
				},
			}
		})
	})
}

// The server would otherwise close idle connections, and with them the named lock of a lease.
func TestSilence_LimitsEndWithTheirCall(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		store := newSetup(t, d, outbox.Names{}).open(t)
		limited := silence.With(t.Context(), silence.Limits{Relay: 77 * time.Second})
		const show = "SELECT CONCAT_WS(' ', @@wait_timeout, @@net_read_timeout, @@net_write_timeout)"
		for i, end := range []string{"COMMIT", "DO 0", "SIGNAL SQLSTATE '45000'"} {
			own := fmt.Sprintf("SET SESSION wait_timeout = 100%[1]d, net_read_timeout = 200%[1]d, net_write_timeout = 300%[1]d", i)
			must(t, store.db.run(t.Context(), leases, own+";"+silence.RestoreMySQL)) // as in a rollback without limits
			var within, after string
			err := store.db.on(limited, leases, func(ctx context.Context, c *conn) error {
				must(t, c.query(ctx, beginWrite+show, func(v row) error { within = text(v[0]); return nil }))
				return c.query(ctx, end)
			})
			must(t, store.db.run(t.Context(), leases, show, func(v row) error { after = text(v[0]); return nil }))
			if within != "77 77 77" || after != fmt.Sprintf("100%[1]d 200%[1]d 300%[1]d", i) {
				t.Errorf("%s (%v): the limits are %s within the call and %s after it", end, err, within, after)
			}
		}
	})
}
