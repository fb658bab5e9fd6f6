package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
)

func TestSchemas_S51_EqualKeysDoNotHoldEachOther(t *testing.T) {
	e, a, b := twoTenants(t)
	var mended atomic.Bool
	broker := memory.NewBroker(memory.ServerConfig{Verdict: func(e driver.Event) error {
		if string(e.Payload) == "a1" && !mended.Load() {
			return errclass.Permanent(errors.New("too large"))
		}
		return nil
	}})
	a.put(t, "a1", "a2")
	b.put(t, "b1")
	keepRunning(t, relayOver(t, e.open(t), broker))
	eventually(t, "blocked", func() bool { return a.Count(t, `SELECT count(held) FROM {{outbox}}`) == 2 })
	b.put(t, "b2")
	eventually(t, "the other's events", func() bool { return slices.Equal(firstsOf(broker, b), []string{"b1", "b2"}) })
	mended.Store(true)
	a.Exec(t, `UPDATE {{outbox}} SET held = 'retry', retry_at = now() WHERE held = 'blocked'`)
	eventually(t, "the released key", func() bool { return slices.Equal(firstsOf(broker, a), []string{"a1", "a2"}) })
}

func TestSchemas_PausesHoldOneSchemaOrAll(t *testing.T) {
	e, a, b := twoTenants(t)
	a.Pause(t, storeapi.Control{Kind: "topic", Name: "t"})
	e.hub.Pause(t, storeapi.Control{Kind: "topic", Name: "u"})
	a.put(t, "a")
	b.Exec(t, `INSERT INTO {{outbox}} (topic, payload) VALUES ('u', 'u'), ('t', 'b')`)
	broker := memory.NewBroker(memory.ServerConfig{})
	keepRunning(t, relayOver(t, e.open(t), broker))
	eventually(t, "what is not paused", func() bool { return len(b.Look(t).Delivered) > 0 })
	if got := append(firstsOf(broker, a), firstsOf(broker, b)...); !slices.Equal(got, []string{"b"}) {
		t.Errorf("sent %v", got)
	}
	a.Exec(t, `DELETE FROM {{control}}`)
	eventually(t, "resumed in one", func() bool { return len(firstsOf(broker, a)) == 1 })
	e.hub.Exec(t, `DELETE FROM {{control}}`)
	eventually(t, "resumed in all", func() bool { return len(firstsOf(broker, b)) == 2 })
}

// Two relays tidy each other's notes, through a pooler, while events are refused and
// schemas are locked.
func TestSchemas_S37_TwoRelaysKeepTheOrderOfEachSchema(t *testing.T) {
	t.Parallel()
	e := newEstate(t, newDatabase(t, databaseOption{pooler: &testenv.PgBouncerConfig{PoolMode: "transaction", PoolSize: 4}}))
	tenants := []*setup{e.tenant(t, "a"), e.tenant(t, "b"), e.tenant(t, "c")}
	var sent atomic.Int64
	broker := memory.NewBroker(memory.ServerConfig{Verdict: func(driver.Event) error {
		if sent.Add(1)%50 == 0 {
			return errclass.Rejected(errors.New("not now"))
		}
		return nil
	}})
	for range 2 {
		keepRunning(t, relayOver(t, e.open(t, impatient), broker.Connect()))
	}
	eventually(t, "shared lanes", func() bool { return e.hub.Count(t, `SELECT count(DISTINCT owner) FROM {{lane}}`) == 2 })
	const keys, each = 6, 15
	var writers sync.WaitGroup
	for _, one := range tenants {
		writers.Go(func() {
			for i := range keys * each {
				one.Exec(t, `INSERT INTO {{outbox}} (topic, key, payload) VALUES ('t', $1, $2)`, fmt.Sprint(i%keys), fmt.Appendf(nil, "%d/%03d", i%keys, i))
				if i%30 == 20 {
					one.Exec(t, `DO $$ BEGIN LOCK TABLE {{outbox}}; PERFORM pg_sleep(0.2); END $$`)
				}
			}
		})
	}
	writers.Wait()
	eventually(t, "no notes", func() bool { return e.hub.Count(t, `SELECT count(*) FROM {{outbox_note}}`) == 0 })
	for _, one := range tenants {
		for key := range keys {
			got := slices.DeleteFunc(firstsOf(broker, one), func(p string) bool { return !strings.HasPrefix(p, fmt.Sprint(key)) })
			if len(got) != each || !slices.IsSorted(got) {
				t.Errorf("%s, key %d: %v", one.names.Schema, key, got)
			}
		}
		if n := one.Count(t, `SELECT count(*) FROM {{relay}}`); n > 0 {
			t.Errorf("%d leases outside the hub", n)
		}
	}
}

// unlockingSchemas ends a lock once a fetch has left its schema out.
type unlockingSchemas struct {
	*Schemas
	locked *setup
	unlock func()
}

func (s unlockingSchemas) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	f, err := s.Schemas.Fetch(ctx, q)
	if troubleOf(s.Schemas, s.locked).Problem != "" {
		s.unlock()
	}
	return f, err
}

func TestSchemas_ADrainWaitsForALockedOne(t *testing.T) {
	e, a, _ := twoTenants(t)
	s, broker := e.open(t, impatient), memory.NewBroker(memory.ServerConfig{})
	a.put(t, "a1")
	report, err := relayOver(t, unlockingSchemas{s, a, a.lockOutbox(t)}, broker).Drain(t.Context())
	must(t, err)
	if got := firstsOf(broker, a); !slices.Equal(got, []string{"a1"}) || len(report.Left) > 0 {
		t.Errorf("delivered %v, left %v", got, report.Left)
	}
}
