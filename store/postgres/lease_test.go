package postgres

import (
	"context"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

// A DDL that waits for its lock, or a forgotten LOCK TABLE: whatever reads the
// outbox is stuck behind it, and the lease must not be.
func TestLease_IsRenewedWhileTheOutboxIsLocked(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t, func(c *Config) { c.ConnectTimeout = time.Minute }) // a wait for the pool ends before the reads do
	fence, err := store.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "a"}, Claim: spec.ClaimLanes})
	must(t, err)
	tx, err := s.DB.BeginTx(t.Context(), nil)
	must(t, err)
	defer tx.Rollback()
	if _, err := tx.Exec(s.names.Expand("postgres", `LOCK TABLE {{outbox}} IN ACCESS EXCLUSIVE MODE`)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var stuck sync.WaitGroup
	for _, read := range []func() error{
		func() error { _, err := fetchAll(ctx, store); return err },
		func() error { _, _, err := store.HeldKeys(ctx, storeapi.Key{}, 10); return err },
		func() error { _, err := store.ReadKeys(ctx, []storeapi.Key{{Topic: "t", Key: "k"}}, 1); return err },
	} {
		stuck.Go(func() {
			if err := read(); err == nil {
				t.Error("a locked table was read")
			}
		})
	}
	eventually(t, "the pool is taken", func() bool {
		return s.Count(t, `SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = '{{outbox}}'::regclass
			AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`) >= 2
	})
	if _, err := store.Renew(t.Context(), fence, ""); err != nil {
		t.Errorf("renew: %v", err)
	}
	cancel()
	stuck.Wait()
}

// A connection that the network dropped without a word, or to a server that is gone,
// takes 15 s to be given up. The lease does not last as long.
func TestLease_IsRenewedWhileItsOldConnectionIsGivenUp(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	direct, err := url.Parse(s.relay)
	must(t, err)
	proxy := testenv.Proxy(t, direct.Host)
	var moved atomic.Bool
	store := s.open(t, func(c *Config) {
		c.ConnectTimeout = 14 * time.Second // a wait for the old connection must fail
		c.URL, c.URLFunc = "", func(context.Context) (string, error) {
			if moved.Load() {
				return s.relay, nil
			}
			return proxy.URL(t, s.relay), nil
		}
	})
	fence, err := store.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "a"}, Claim: spec.ClaimLanes})
	must(t, err)
	proxy.Pause()
	moved.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := store.Renew(ctx, fence, ""); err == nil {
		t.Error("renewed over a connection that is dead")
	}
	if _, err := store.Renew(t.Context(), fence, ""); err != nil {
		t.Errorf("renew: %v", err)
	}
}
