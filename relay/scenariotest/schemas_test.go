package scenariotest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/wire"
)

// manySchemas is a store whose rows are written with their schemas' prefixes.
type manySchemas struct {
	*memory.Store
	troubles []relay.SchemaTrouble
}

func (m manySchemas) Troubles() []relay.SchemaTrouble { return m.troubles }

func (manySchemas) AnyLocked() bool { return false }

func (manySchemas) OwesDeliveries() bool { return false }

func (manySchemas) ForgetOwed() {}

// lockedSchema is a store whose one schema is locked until a time. As in PostgreSQL, only a fetch
// finds that the lock has ended.
type lockedSchema struct {
	*memory.Store
	until  time.Time
	served atomic.Bool
}

func (l *lockedSchema) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	l.served.Store(time.Now().After(l.until))
	if l.AnyLocked() {
		q.Without = append(slices.Clip(q.Without), schemaRow("x", "").Topic)
	}
	return l.Store.Fetch(ctx, q)
}

func (l *lockedSchema) AnyLocked() bool { return !l.served.Load() }

func (*lockedSchema) OwesDeliveries() bool { return false }

func (*lockedSchema) ForgetOwed() {}

func (l *lockedSchema) Troubles() []relay.SchemaTrouble {
	if l.AnyLocked() {
		return []relay.SchemaTrouble{{Schema: "x", Problem: "locked"}}
	}
	return nil
}

func schemaRow(schema, key string) relay.Row {
	return relay.Row{Key: relay.Key{Topic: naming.SchemaPrefix(schema) + "a/b", Key: key}, Payload: []byte(schema)}
}

func drainSchemas(t *testing.T, s relay.Store, b relay.Broker, routes ...relay.Route) (relay.DrainReport, string) {
	t.Helper()
	var log strings.Builder
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{{Name: "db", Store: s}}, Brokers: map[string]relay.Broker{"default": b},
		Routes: routes, Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	testutil.Must(t, err)
	report, err := r.Drain(t.Context())
	testutil.Must(t, err)
	return report, log.String()
}

func TestSchemas_RoutesAndConsumersTellThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := manySchemas{memory.New(memory.Config{}), []relay.SchemaTrouble{{Schema: "x", Problem: "locked"}, {Schema: "y", Served: true}}}
		impostor := schemaRow("us/1", "k")
		impostor.Headers = map[string]string{"Outbox-Schema": "eu_1", wire.HeaderSchema: "eu_1"}
		s.Insert(schemaRow("eu_1", "k"), impostor)
		b := memory.NewBroker(memory.ServerConfig{})
		report, log := drainSchemas(t, s, b,
			relay.Route{Schema: "eu_*", Topic: "a/b", Format: wire.Raw}, relay.Route{Destination: "{schema}.{topic}", Format: wire.Raw})
		for schema, destination := range map[string]string{"eu_1": "a/b", "us/1": "us/1.a/b"} {
			got := b.At(destination)
			if len(got) != 1 || got[0].Topic != "a/b" || len(got[0].Headers) != 1 || got[0].Headers[wire.HeaderSchema] != schema {
				t.Errorf("at %s: %+v", destination, got)
			}
		}
		if len(report.Left) != 1 || report.Left[0].What != "schema x" || strings.Count(log, "schema=x") != 1 {
			t.Errorf("left %v\n%s", report.Left, log)
		}
	})
}

func TestSchemas_ADrainWaitsForALockAsLongAsForOtherProgress(t *testing.T) {
	const patience = 20 * time.Second
	for _, lock := range []time.Duration{time.Millisecond, patience - 5*time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			s := &lockedSchema{Store: memory.New(memory.Config{}), until: began.Add(lock)}
			s.Insert(schemaRow("x", "k"), schemaRow("y", "k"))
			report, log := drainSchemas(t, s, memory.NewBroker(memory.ServerConfig{}), relay.Route{})
			if took := time.Since(began); took > min(lock, patience)+2*time.Second {
				t.Errorf("a lock of %s: the drain took %s", lock, took)
			}
			complete := report.Delivered == 2 && len(report.Left) == 0
			givenUp := report.Delivered == 1 && len(report.Left) > 0 && report.Left[0].What == "schema x"
			if lock < patience && !complete || lock > patience && !givenUp {
				t.Errorf("a lock of %s: %+v\n%s", lock, report, log)
			}
		})
	}
}

func TestSchemas_S51_AnEqualKeyInOneCallIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := manySchemas{Store: memory.New(memory.Config{})}
		for i := range 20 {
			s.Insert(schemaRow(fmt.Sprint(i, "bad"), "k"), schemaRow(fmt.Sprint(i, "good"), "k"), schemaRow(fmt.Sprint("0 first ", i), "l"))
		}
		b := memory.NewBroker(memory.ServerConfig{Verdict: func(e relay.Event) error {
			if strings.HasSuffix(string(e.Payload), "bad") {
				return relay.Permanent(errors.New("too large"))
			}
			return nil
		}})
		report, log := drainSchemas(t, s, b, relay.Route{})
		if report.Delivered != 40 || strings.Contains(log, "destination") {
			t.Errorf("delivered %d\n%s", report.Delivered, log)
		}
	})
}

// The same without schemas: two topics with one destination.
func TestGuarantee4_AnEqualKeyOfAnotherTopicIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memory.New(memory.Config{})
		for i := range 20 {
			for _, k := range []relay.Key{{Topic: fmt.Sprint(i, "bad"), Key: "k"}, {Topic: fmt.Sprint(i, "good"), Key: "k"}, {Topic: fmt.Sprint("0 first ", i), Key: "l"}} {
				s.Insert(relay.Row{Key: k})
			}
		}
		b := memory.NewBroker(memory.ServerConfig{Verdict: func(e relay.Event) error {
			if strings.HasSuffix(e.Topic, "bad") {
				return relay.Permanent(errors.New("too large"))
			}
			return nil
		}})
		report, log := drainSchemas(t, s, b, relay.Route{Destination: "all"})
		if report.Delivered != 40 || strings.Contains(log, "destination") {
			t.Errorf("delivered %d\n%s", report.Delivered, log)
		}
	})
}

func TestSchemas_RoutesNeedSome(t *testing.T) {
	for _, route := range []relay.Route{{Schema: "a"}, {Destination: "{schema}"}} {
		_, err := relay.New(relay.Config{
			Databases: []relay.Database{{Name: "db", Store: memory.New(memory.Config{})}},
			Brokers:   map[string]relay.Broker{"default": memory.NewBroker(memory.ServerConfig{})}, Routes: []relay.Route{route},
		})
		if err == nil || !strings.Contains(err.Error(), "pattern of schemas") {
			t.Errorf("%+v: %v", route, err)
		}
	}
}
