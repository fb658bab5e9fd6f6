package sqlinbox_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func TestRelay_ALockedRowDelaysOnlyItsKey(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	database := pg.Database(t)
	s := newShard(t, pg, database)
	pg.Exec(t, database, fmt.Sprintf(`CREATE UNIQUE INDEX ON %s.applied (key)`, s.schema))
	lock, err := s.db.BeginTx(t.Context(), nil)
	testutil.Must(t, err)
	_, err = lock.ExecContext(t.Context(), fmt.Sprintf(`INSERT INTO %s.applied (key) VALUES ('locked'), ('locked too')`, s.schema))
	testutil.Must(t, err)

	db, b := memory.New(memory.Config{}), newBroker(t, s.config(sqlinbox.Config{MaxConns: 2}))
	write := func(key string) { db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: key}}) }
	write("locked")
	for i := range 20 {
		write(fmt.Sprint(i))
	}
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{{Name: "db", Store: db}}, Brokers: map[string]relay.Broker{"default": b}, Routes: []relay.Route{{}},
		PublishTimeout: 5 * time.Minute, Lease: 10 * time.Minute,
	})
	testutil.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { _ = r.Run(t.Context()) })
	testutil.Within(t, time.Minute, "the other keys", func() bool { return len(db.Delivered()) == 20 })

	write("locked too")
	testutil.Within(t, time.Minute, "a call that finds no free connection to be postponed", func() bool {
		ctx, cancel := context.WithTimeout(brokerapi.WithCall(t.Context(), brokerapi.Call{RequestTimeout: time.Second}), time.Second)
		defer cancel()
		return errors.Is(b.Publish(ctx, []relay.Event{event("other")})[0], relay.ErrNotSent)
	})
	testutil.Must(t, lock.Rollback())
	testutil.Within(t, time.Minute, "the locked keys", func() bool { return len(db.Delivered()) == 22 })
}
