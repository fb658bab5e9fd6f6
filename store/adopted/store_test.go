package adopted

import (
	"database/sql"
	"errors"
	"slices"
	"testing"
)

// A relay that freezes in a transaction has locks on their table: its successor could not
// mark those rows, and the application would queue behind the next ALTER TABLE.
func TestTransactions_OfAFrozenRelayAreEndedByTheServer(t *testing.T) {
	t.Parallel()
	d := newPostgres(t).schema(t)
	for theirs, want := range map[string]string{"0": "2min", "90s": "90s"} {
		d.exec(t, "ALTER ROLE "+d.role+" SET idle_in_transaction_session_timeout = '"+theirs+"'")
		s := d.store(t, Config{Table: "events", Mapping: plainMapping})
		var got []string
		show := func(tx *sql.Tx) error {
			var limit string
			err := tx.QueryRowContext(t.Context(), "SHOW idle_in_transaction_session_timeout").Scan(&limit)
			got = append(got, limit)
			return err
		}
		err := errors.Join(s.read(t.Context(), show), s.write(t.Context(), show), s.ask(t.Context(), func(db querier) error { return show(db.(*sql.Tx)) }))
		if err != nil || !slices.Equal(got, []string{want, want, want}) {
			t.Errorf("the role has %s: limits %q, want %s: %v", theirs, got, want, err)
		}
	}
}
