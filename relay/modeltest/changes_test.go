package modeltest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// changing is what an administrator does to a database under running relays.
var changing = []string{"backup", "restore", "promotion", "reset ids", "import", "swap", "rotate login"}

func TestModel_TheDatabaseChangesUnderTheRelays(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		h := drawHistory(rt, changing, writing, writing, joining, failing, breaking)
		h.leases, h.tails, h.floors = true, rapid.Bool().Draw(rt, "tails"), rapid.Bool().Draw(rt, "floors")
		h.steps = append([]step{{op: "backup", wait: 5 * time.Second}}, withTrickle(rt, h.steps)...)
		h.must(t, rt)
	})
}

// Floors are in use from the first step on, beside late commits, held keys and lanes that move.
func TestModel_FloorsHideNothing(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		h := drawHistory(rt, writing, writing, writing, joining, failing)
		h.leases, h.floors = true, true
		h.steps = append([]step{{op: "backup", wait: 5 * time.Second}}, withTrickle(rt, h.steps)...)
		h.must(t, rt)
	})
}

// administrator changes the database in memory, and tells the model which events that erases.
type administrator struct {
	world    *world
	backup   memory.Backup
	saved    map[*written]bool // the events that the backup knows
	server   string            // its identity since the last failover
	imports  int64
	newLogin atomic.Int64 // when the relays get it, in Unix nanoseconds
}

func (a *administrator) play(s step) {
	w, db := a.world, a.world.db.(inMemory)
	switch s.op {
	case "backup":
		a.backup, a.saved = db.Backup(), map[*written]bool{}
		for _, e := range w.model.events {
			a.saved[e] = !e.committed.IsZero() && !e.erased
		}
	case "rotate login": // the old one is revoked first
		w.model.faulty = true // a lease may run out
		a.newLogin.Store(time.Now().Add(s.lasts).UnixNano())
	case "restore": // into the same server
		a.restore(db)
	case "promotion": // of a standby that lags
		a.restore(db)
		a.failOver(s)
		db.HangUp()
	case "reset ids": // TRUNCATE
		a.awaitWriters()
		db.Rewrite(0, func(r relay.Row) int64 { a.event(r).erased = true; return 0 })
	case "swap": // for a copy that has numbered the rows anew
		a.awaitWriters()
		w.model.faulty = true // outcomes in flight miss their rows
		var id int64
		db.Rewrite(int64(len(db.Pending())), func(r relay.Row) int64 {
			a.event(r).moved = scheduled(a.event(r))
			id++
			return id
		})
	case "import":
		a.importHighID(db, s.topic)
	}
}

func (a *administrator) failOver(s step) {
	a.world.model.faulty = true // replies that belong to the other server are dropped
	a.server = fmt.Sprint("server ", s.seed)
	a.world.db.(inMemory).MutateServer(a.server)
}

func sameID(r relay.Row) int64 { return r.ID.Int() }

func (a *administrator) restore(db inMemory) {
	if a.saved == nil { // shrinking has removed the backup
		return
	}
	a.awaitWriters()
	a.world.model.faulty = true // delivered events come back
	db.Restore(a.backup, cmp.Or(a.server, "memory/model"))
	for _, e := range a.world.model.events {
		e.erased, e.moved = !a.saved[e], scheduled(e)
	}
}

// importHighID adds an event whose id is far above the sequence.
func (a *administrator) importHighID(db inMemory, topic string) {
	a.awaitWriters()
	a.imports++
	peek := db.Begin()
	sequence := peek.Insert(relay.Row{})[0].ID.Int()
	peek.Rollback()
	db.Rewrite(1_000_000+a.imports, sameID)
	tx := &openTx{transaction: db.begin()}
	a.world.insert(tx, step{topic: topic})
	db.Rewrite(sequence, sameID)
	a.world.commit(tx)
}

// awaitWriters ends the open transactions, as the lock on the table would.
func (a *administrator) awaitWriters() {
	for _, tx := range a.world.txs {
		a.world.commit(tx)
	}
	clear(a.world.txs)
	synctest.Wait() // no relay draws an id during the change
}

func (a *administrator) event(r relay.Row) *written {
	events := a.world.model.events
	return events[slices.IndexFunc(events, func(e *written) bool { return e.row.EventID == r.EventID })]
}

// hook refuses all statements during the rotation of a login, and slows fetches down if the
// history says so.
func (a *administrator) hook(_ context.Context, method string, done bool) error {
	switch {
	case done:
	case time.Now().UnixNano() < a.newLogin.Load():
		return errclass.Trouble(errors.New("permission denied"), "database: missing right")
	case method == "Fetch" && a.world.h.floors:
		time.Sleep(25 * time.Millisecond)
	}
	return nil
}
