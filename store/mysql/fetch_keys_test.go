package mysql

import (
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

func TestFetch_LooksUpMoreKeysThanAStatementHolds(t *testing.T) {
	tier.Full(t)
	onBoth(t, func(t *testing.T, d *database) {
		const keys = 10 * keysPerLookUp
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		s.Exec(t, insertRows("'t'", keys)+"; UPDATE {{outbox}} SET `key` = id")
		s.Exec(t, "INSERT INTO {{outbox}} (topic, `key`, held) SELECT topic, `key`, 'blocked' FROM {{outbox}} WHERE id % 3 = 0")
		fetchRows(t, store, relay.FetchQuery{}) // the first read of a topic is short
		if f := fetchRows(t, store, relay.FetchQuery{Rows: 2 * keys}); len(f.Closed) != keys/3 || len(f.Rows) != keys-keys/3 {
			t.Errorf("%d open and %d closed rows of %d", len(f.Rows), len(f.Closed), keys)
		}
	})
}

func TestFetch_ThatGivesUpItsConnectionStillFindsClosedKeys(t *testing.T) {
	tier.Full(t)
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		s.Exec(t, nextRetry+nextEvent+"INSERT INTO {{outbox}} (topic, `key`, payload) SELECT 't', 'k', REPEAT('x', 500000) FROM {{lane}} LIMIT 50")
		f := boundedFetch(t, store, relay.FetchQuery{Rows: 100, Bytes: 1000, Without: []string{"paused"}})
		if len(f.Rows) != 0 || len(f.Closed) == 0 || !f.More {
			t.Errorf("%d open and %d closed rows behind a retry, more %t", len(f.Rows), len(f.Closed), f.More)
		}
	})
}
