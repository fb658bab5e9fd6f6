package mysql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
)

// listening is a running Listen of a store with the least privileges.
type listening struct {
	*setup
	opened *Store
	rings  atomic.Int64
	ended  chan error
}

func listen(t *testing.T, d *database) *listening {
	t.Helper()
	l := &listening{setup: newSetup(t, d, outbox.Names{}), ended: make(chan error, 1)}
	var name, mode string // MariaDB has no such variable, and always has GTIDs
	err := d.db.QueryRowContext(t.Context(), "SHOW GLOBAL VARIABLES LIKE 'gtid_mode'").Scan(&name, &mode)
	if !errors.Is(err, sql.ErrNoRows) {
		must(t, err)
	}
	if mode == "OFF" {
		t.Skip("this version has no GTIDs by default")
	}
	l.opened = l.open(t)
	l.opened.db.pool.Close()
	l.opened.db.pool = l.opened.db.newPool(0) // so any second session is the waker's
	var running sync.WaitGroup
	running.Go(func() { l.ended <- l.opened.Listen(t.Context(), func() { l.rings.Add(1) }) })
	t.Cleanup(running.Wait)
	return l
}

func (l *listening) arm(t *testing.T) bool {
	return fetchRows(t, l.opened, storeapi.FetchQuery{Arm: time.Second}).Armed
}

func (l *listening) deliver(t *testing.T) {
	l.Exec(t, insertEvent)
	settleRows(t, l.opened, fetchRows(t, l.opened, storeapi.FetchQuery{}).Rows)
}

func (l *listening) ringsAfter(t *testing.T, what string, do func()) {
	t.Helper()
	before := l.rings.Load()
	do()
	eventually(t, what, func() bool { return l.rings.Load() > before })
}

func (l *listening) sessions(t *testing.T, what string) int {
	return l.Count(t, bind("SELECT "+what+" FROM information_schema.PROCESSLIST WHERE USER = ?", textValue(l.relayUser)))
}

func TestListen_WatchesOnlyAfterAnEvent(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		l := listen(t, d)
		if l.arm(t) {
			t.Error("an outbox without events is watched")
		}
		l.deliver(t)
		if fetchRows(t, l.opened, storeapi.FetchQuery{Arm: time.Second, Lanes: &driver.Lanes{7}}).Armed {
			t.Error("a relay that shares the lanes watches")
		}
		l.ringsAfter(t, "the start", func() { l.arm(t) })
		fetchRows(t, l.opened, storeapi.FetchQuery{Peek: true, Disarm: true})
		l.ringsAfter(t, "a commit after a needless ring", func() { l.Exec(t, insertEvent) })
		if l.arm(t) || l.opened.waker.armed.Load() {
			t.Error("armed after a fetch with rows")
		}
		l.deliver(t)
		l.ringsAfter(t, "the end", func() {
			l.arm(t)
			l.opened.waker.lastEvent.Store(new(time.Now().Add(-10 * watchFor)))
		})
		eventually(t, "the connection closes", func() bool { return l.sessions(t, "COUNT(*)") == 1 })
		if l.arm(t) {
			t.Error("an idle outbox is watched")
		}
	})
}

func TestListen_StopsOnceTheLanesAreShared(t *testing.T) {
	w := &waker{tailer: &tailer{}}
	w.lastEvent.Store(new(time.Now()))
	if !w.fetched(storeapi.FetchQuery{Arm: time.Second}, &storeapi.Fetched{}) {
		t.Fatal("not armed with all lanes")
	}
	w.fetched(storeapi.FetchQuery{Peek: true, Lanes: &driver.Lanes{7}}, &storeapi.Fetched{})
	if w.armed.Load() {
		t.Error("still armed with some lanes")
	}
}

func TestListen_BoundsTheRingsForUnrelatedCommits(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		l, began := listen(t, d), time.Now()
		l.Exec(t, "CREATE TABLE other (n INT)")
		l.opened.waker.lastEvent.Store(new(began.Add(-10 * time.Second)))
		l.arm(t)
		eventually(t, "three rings", func() bool {
			l.Exec(t, "INSERT INTO other VALUES (1)")
			return l.rings.Load() >= 3
		})
		if rings, most := l.rings.Load(), int64(time.Since(began)/longestRest)+1; rings > most {
			t.Errorf("%d rings, want at most %d", rings, most)
		}
	})
}

func TestListen_LeavesAServerThatTheStoreHasLeft(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		l := listen(t, d)
		l.deliver(t)
		l.ringsAfter(t, "the start", func() { l.arm(t) })
		moved := *l.opened.db.opened.Load()
		moved.identity = "another"
		l.opened.db.opened.Store(&moved)
		eventually(t, "the end", func() bool { return l.arm(t) && len(l.ended) > 0 })
		if err := <-l.ended; !errors.Is(err, errElsewhere) {
			t.Errorf("ended with %v", err)
		}
	})
}

func TestListen_LeavesALimitedUserItsConnections(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		l := listen(t, d)
		l.Exec(t, "ALTER USER "+sqldialect.MySQLAccount(l.relayUser)+" WITH MAX_USER_CONNECTIONS 5")
		l.deliver(t)
		l.arm(t)
		if err := receive(t, "the end", l.ended); !errors.Is(err, errRationed) {
			t.Errorf("ended with %v", err)
		}
		must(t, l.opened.Close())
		ended, cancel := context.WithCancel(t.Context()) // so it cannot connect to find out
		cancel()
		for own, want := range map[int]error{0: errRationed, 4: context.Canceled} {
			store := l.open(t, func(c *Config) { c.MaxConnections = own })
			if err := store.Listen(ended, nil); !errors.Is(err, want) {
				t.Errorf("opened under the limit, with MaxConnections %d: %v", own, err)
			}
		}
	})
}

func TestListen_ReportsALostConnection(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		l := listen(t, d)
		l.deliver(t)
		l.ringsAfter(t, "the start", func() { l.arm(t) })
		l.Exec(t, fmt.Sprint("KILL ", l.sessions(t, "MAX(ID)")))
		if err := receive(t, "the end", l.ended); err == nil || errors.Is(err, storeapi.ErrPollingOnly) {
			t.Errorf("ended with %v", err)
		}
	})
}

func TestListen_NeedsGTIDsAndTheDoorbell(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		log, mode, group, wsrep string
		maria, off, want        bool
	}{
		{log: "ON", mode: "ON", want: true},
		{log: "ON", maria: true, want: true},
		{log: "ON", mode: "ON", off: true},
		{log: "OFF", maria: true},
		{log: "ON", mode: "OFF_PERMISSIVE"},
		{log: "ON", mode: "ON", group: "g"},
		{log: "ON", mode: "ON", wsrep: "ON"},
		{log: "ON", mode: "ON", wsrep: "OFF", want: true},
		{log: "ON", maria: true, wsrep: "ON", want: true},
	} {
		store, err := New(Config{URL: "mysql://relay@db.invalid/shop", NoDoorbell: c.off})
		must(t, err)
		store.db.opened.Store(&facts{
			server:    mysqlserver.Version{MariaDB: c.maria},
			variables: map[string]string{"log_bin": c.log, "gtid_mode": c.mode, "group_replication_group_name": c.group, "wsrep_on": c.wsrep},
		})
		if err := store.Listen(ctx, nil); errors.Is(err, storeapi.ErrPollingOnly) == c.want {
			t.Errorf("%+v: %v", c, err)
		}
		must(t, store.Close())
	}
}
