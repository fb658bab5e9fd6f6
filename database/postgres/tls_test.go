package postgres_test

import (
	"database/sql"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/database/postgres"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// The application's own pool takes the server, which has no TLS. The relay's connections must not.
func TestNewStore_VerifiesTheServerIfACertificateIsNamed(t *testing.T) {
	t.Parallel()
	url, _, _ := strings.Cut(testenv.Postgres(t).Database(t), "?")
	url += "?sslrootcert=" + testutil.ForeignCA(t)
	pool, err := pgxpool.New(t.Context(), url)
	testutil.Must(t, err)
	defer pool.Close()
	db, err := sql.Open("pgx", url)
	testutil.Must(t, err)
	defer db.Close()
	for name, newStore := range map[string]func(outbox.Names) (postrider.Store, error){
		"a pool": postgres.Pool(pool).NewStore, "a DSN": postgres.SQL(db, url).NewStore, "no DSN": postgres.SQL(db, "").NewStore,
	} {
		store, err := newStore(outbox.Names{})
		testutil.Must(t, err)
		if _, err := store.Open(t.Context()); err == nil || !strings.Contains(err.Error(), "TLS") {
			t.Errorf("%s: %v, want an error about TLS", name, err)
		}
		testutil.Must(t, store.Close())
	}
}
