package postgres

import (
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestFetch_TextsComeInUTF8(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, o := range map[string]databaseOption{
		"a database in LATIN1":      {encoding: "LATIN1"},
		"the same behind a pooler":  {encoding: "LATIN1", pooler: &testenv.PgBouncerConfig{}},
		"a role that speaks LATIN1": {roles: "ALTER ROLE %s SET client_encoding = LATIN1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSetup(t, option{in: newDatabase(t, o)})
			s.Exec(t, `INSERT INTO {{outbox}} (topic, key, headers) VALUES ('t', chr(252), jsonb_build_object('h', chr(252)))`)
			f, err := s.open(t).Fetch(t.Context(), storeapi.FetchQuery{Rows: 1})
			if err != nil || len(f.Rows) != 1 {
				t.Fatalf("%d rows, %v", len(f.Rows), err)
			}
			if r := f.Rows[0]; r.Key.Key != "ü" || r.Headers["h"] != "ü" {
				t.Errorf("key %q, headers %q", r.Key.Key, r.Headers)
			}
		})
	}
}
