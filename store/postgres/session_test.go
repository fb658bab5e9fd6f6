package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/internal/test/testenv"
)

const querySettings = `SELECT json_object_agg(name, setting)::text FROM pg_settings`

func readSettings(into *map[string]string) statement {
	return statement{sql: querySettings, row: func(v [][]byte) error { return json.Unmarshal(v[0], into) }}
}

func wantSettings(t *testing.T, got, want map[string]string) {
	t.Helper()
	for name, value := range want {
		if got[name] != value {
			t.Errorf("%s = %q, want %q", name, got[name], value)
		}
	}
}

func oneConnection(c *Config) { c.MaxConns = 1 }

func limitedTo(t *testing.T, d time.Duration) context.Context {
	return silence.With(t.Context(), silence.Limits{Relay: d, Server: d})
}

// The transactions of a store that never polls show which settings are right.
func TestSession_EveryCallHasTheSettingsOfItsOwnTransaction(t *testing.T) {
	t.Parallel()
	for _, version := range testenv.PGVersions() {
		t.Run(fmt.Sprintf("PostgreSQL %d", version), func(t *testing.T) {
			t.Parallel()
			d := newDatabase(t, databaseOption{pg: testenv.PostgresVersion(t, version), migrated: true})
			s := newSetup(t, option{in: d, change: func(c *Config) {
				c.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
					return conn.PgConn().Exec(ctx, `SET work_mem = '7MB'; SET default_transaction_isolation = 'serializable'`).Close()
				}
			}})
			store, reference := s.open(t, oneConnection), s.open(t, oneConnection)
			same := func(ctx context.Context, call func(context.Context, []setting, ...statement) error, settings []setting) {
				t.Helper()
				var got, want map[string]string
				must(t, call(ctx, settings, readSettings(&got)))
				must(t, reference.db.run(ctx, settings, readSettings(&want)))
				delete(want, "default_transaction_isolation") // transaction_isolation is what counts
				wantSettings(t, got, want)
			}
			rolledBack := statement{sql: "SELECT 1 / (pg_backend_pid() * 0)"}
			committed := statement{sql: "SELECT 1", row: func([][]byte) error { return errors.New("unreadable") }}
			for i, failing := range []statement{rolledBack, committed, rolledBack} {
				ctx, longer := limitedTo(t, time.Duration(i+1)*time.Minute), limitedTo(t, time.Hour)
				if store.db.poll(ctx, plannerSettings, failing) == nil {
					t.Fatal("the poll succeeded")
				}
				for _, settings := range [][]setting{fetchSettings, plannerSettings, fetchSettings, plannerSettings} {
					same(longer, store.db.run, nil)
					same(ctx, store.db.poll, settings)
				}
				same(longer, store.db.poll, plannerSettings)
			}
		})
	}
}

func TestSession_OnlyTheFirstPollSendsTheSettings(t *testing.T) {
	t.Parallel()
	store := newSetup(t, option{}).open(t, oneConnection)
	_, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 1})
	must(t, err)
	must(t, store.db.run(t.Context(), nil, statement{sql: "SET work_mem = '9MB'"}))
	var got map[string]string
	store.db.guards = []statement{readSettings(&got)}
	for _, q := range []storeapi.FetchQuery{{Arm: time.Second}, {Peek: true, Disarm: true}} {
		_, err = store.Fetch(t.Context(), q)
		must(t, err)
		wantSettings(t, got, map[string]string{"work_mem": "9216", "enable_seqscan": "off", "synchronous_commit": "off"})
	}
}

func TestSession_APoolersOtherClientsKeepTheirSettings(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, databaseOption{migrated: true, pooler: &testenv.PgBouncerConfig{PoolMode: "transaction", PoolSize: 1}})
	s := newSetup(t, option{in: d})
	other, err := pgx.Connect(t.Context(), s.through(s.relay))
	must(t, err)
	defer closeNow(other.PgConn())
	var before, during, after map[string]string
	must(t, pipeline(t.Context(), other.PgConn(), []statement{readSettings(&before)}))
	store := s.open(t)
	for range 2 {
		must(t, store.db.poll(limitedTo(t, time.Minute), plannerSettings, readSettings(&during)))
		wantSettings(t, during, map[string]string{"enable_seqscan": "off", "search_path": "pg_catalog"})
	}
	must(t, pipeline(t.Context(), other.PgConn(), []statement{readSettings(&after)}))
	delete(before, "application_name") // the pooler manages it
	wantSettings(t, after, before)
}

// From version 17 on, the session's transaction_timeout starts with every transaction.
func TestSession_AClaimOutlastsTheLimitOfAPoll(t *testing.T) {
	t.Parallel()
	const limit = time.Second
	s := newSetup(t, option{})
	store := s.open(t, oneConnection)
	s.Exec(t, `INSERT INTO {{outbox}} (topic) VALUES ('t')`)
	eventually(t, "a poll succeeds", func() bool {
		return store.db.poll(limitedTo(t, limit), plannerSettings, statement{sql: "SELECT 1"}) == nil
	})
	n, err := store.Compete(limitedTo(t, time.Minute), storeapi.ClaimQuery{Rows: 1}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
		s.Exec(t, `SELECT pg_sleep($1)`, 1.3*limit.Seconds())
		return storeapi.Settlement{Delivered: []storeapi.Ref{rows[0].Ref}}
	})
	if n.Rows != 1 || err != nil {
		t.Errorf("%d rows of 1: %v", n.Rows, err)
	}
}
