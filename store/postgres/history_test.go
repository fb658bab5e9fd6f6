package postgres

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
)

func TestSettle_S32_TheHistoryNeverFailsASettle(t *testing.T) {
	t.Parallel()
	for name, sql := range map[string]string{
		"no right":  `REVOKE INSERT ON {{delivered}} FROM /relay/`,
		"no parts":  `DROP TABLE {{delivered_0}}, {{delivered_1}}, {{delivered_2}}, {{delivered_3}}, {{delivered_4}}, {{delivered_5}}, {{delivered_6}}, {{delivered_7}}`,
		"no column": `ALTER TABLE {{delivered}} DROP COLUMN headers`,
		"locked":    "",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSetup(t, option{})
			store := s.open(t)
			s.insert(t, 10)
			f, err := fetchAll(t.Context(), store)
			must(t, err)
			if sql == "" {
				tx, err := s.DB.BeginTx(t.Context(), nil)
				must(t, err)
				defer tx.Rollback()
				if _, err := tx.Exec(s.names.Expand(outbox.Postgres, `LOCK TABLE {{delivered}} IN ACCESS EXCLUSIVE MODE`)); err != nil {
					t.Fatal(err)
				}
			} else {
				s.pg.Exec(t, s.admin, strings.ReplaceAll(s.names.Expand(outbox.Postgres, sql), "/relay/", identifier(s.relayRole)))
			}
			out, err := store.Settle(t.Context(), storeapi.Settlement{Delivered: refsOf(f.Rows)})
			if err != nil || out.Missed != 0 || !errors.Is(out.History, errclass.ErrNoHistory) {
				t.Errorf("%+v, %v", out, err)
			}
			if n := s.Count(t, `SELECT count(*) FROM {{outbox}}`); n != 0 {
				t.Errorf("%d rows left", n)
			}
		})
	}
}

// The try without the history would succeed if the privilege had just been granted, and leave a gap.
func TestSettle_AMissingPrivilegeOnTheOutboxDoesNotCostTheHistory(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.insert(t, 10)
	f, err := fetchAll(t.Context(), store)
	must(t, err)
	batch := storeapi.Settlement{Delivered: refsOf(f.Rows)}
	s.pg.Exec(t, s.admin, s.names.Expand(outbox.Postgres, `REVOKE DELETE ON {{outbox}} FROM `)+identifier(s.relayRole))
	_, failure := store.settler.attempt(t.Context(), batch, true)
	if failure == nil || store.settler.historyAtFault(t.Context(), batch, failure) {
		t.Errorf("the history is given up after the result %v", failure)
	}
	if n := s.Count(t, `SELECT count(*) FROM {{delivered}}`); n != 0 {
		t.Errorf("the history has %d rows that are still in the outbox", n)
	}
}

func TestKeep_NeverWaitsForAReader(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{change: func(c *Config) { c.Retention = time.Second }})
	store := s.open(t)
	s.insert(t, 10)
	f, err := fetchAll(t.Context(), store)
	must(t, err)
	if _, err := store.Settle(t.Context(), storeapi.Settlement{Delivered: refsOf(f.Rows)}); err != nil {
		t.Fatal(err)
	}
	reader, err := s.DB.BeginTx(t.Context(), nil)
	must(t, err)
	if _, err := reader.Exec(s.names.Expand(outbox.Postgres, `SELECT count(*) FROM {{delivered}}`)); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(1500 * time.Millisecond); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if k, err := store.Keep(t.Context()); err != nil || k.Removed != 0 || k.More {
			t.Fatalf("under a reader: %+v, %v", k, err)
		}
	}
	if k, err := store.Keep(t.Context()); err != nil || len(k.Findings) != 1 {
		t.Errorf("the reader is not reported: %+v, %v", k, err)
	}
	must(t, reader.Rollback())
	eventually(t, "emptied", func() bool {
		_, err := store.Keep(t.Context())
		return err == nil && s.Count(t, `SELECT count(*) FROM {{delivered}}`) == 0
	})
}
