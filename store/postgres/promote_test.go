package postgres

import "testing"

// One that is NOT NULL would otherwise fail each promotion, and keep back all scheduled events.
func TestPromote_KeepsColumnsThatWereAdded(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.Exec(t, `ALTER TABLE {{outbox}} ADD "Tenant, id" int NOT NULL, ADD dropped int,
		ADD serial int GENERATED ALWAYS AS IDENTITY, ADD size int GENERATED ALWAYS AS (length(topic)) STORED`)
	s.Exec(t, `ALTER TABLE {{outbox}} DROP dropped`)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, "Tenant, id", queued_at, available_at) VALUES ('t', 7, '2001-01-01', '2002-01-01')`)
	if n, err := store.Promote(t.Context(), 10); n.Rows != 1 || err != nil {
		t.Fatal(n.Rows, err)
	}
	if s.Count(t, `SELECT count(*) FROM {{outbox}} WHERE (id, "Tenant, id", serial, size) = (2, 7, 1, 1)`) != 1 {
		t.Error("the promoted row has other values")
	}
}
