package postgres_test

import (
	"net/url"
	"testing"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/db/postgres/schemachoice"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/store/postgres"
)

func TestJoin_AdmitsOneHomeOfThoseThatOpenedTogether(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	database := pg.Database(t, testenv.Migrated(outbox.Names{}))
	pg.Exec(t, database, "CREATE SCHEMA shop; CREATE SCHEMA billing")
	open := func(path, schema string) *postgres.Store {
		u, err := url.Parse(database)
		testutil.Must(t, err)
		query := u.Query()
		query.Set("search_path", path)
		u.RawQuery = query.Encode()
		store, err := postgres.New(postgres.Config{URL: u.String(), Names: outbox.Names{Schema: schema}})
		testutil.Must(t, err)
		t.Cleanup(func() { store.Close() })
		_, err = store.Open(t.Context())
		testutil.Must(t, err)
		return store
	}
	join := func(store *postgres.Store) (driver.Fence, error) {
		return store.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: outbox.NewID().String()}, Claim: spec.ClaimLanes})
	}
	shop, billing := open("shop", ""), open("billing,public", "")
	first, err := join(shop)
	testutil.Must(t, err)
	_, err = join(billing)
	if leases := pg.Query(t, database, "SELECT instance FROM outbox_relay"); !errclass.IsMisconfigured(err) || len(leases) != 1 {
		t.Fatalf("the second home got %v, and the leases are %v", err, leases)
	}

	testutil.Must(t, shop.Leave(t.Context(), first))
	for _, store := range []*postgres.Store{billing, open("missing,billing", ""), open("shop", "public")} {
		_, err = join(store)
		testutil.Must(t, err)
	}
}

func TestJoin_IgnoresTheHomeOfARelayThatWasKilled(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	database := pg.Database(t, testenv.Migrated(outbox.Names{}))
	pg.Exec(t, database, `INSERT INTO outbox_relay (instance, epoch, beat, host, version, claim, started_at, home_schema)
		VALUES ('other', 1, extract(epoch FROM now()) * 2000, '', '', 'lanes', now() - interval '1 day', 'shop')`)
	store, err := postgres.New(postgres.Config{URL: database})
	testutil.Must(t, err)
	t.Cleanup(func() { store.Close() })
	schemachoice.Explain(store, schemachoice.Choice{Schema: schemachoice.Default, Source: schemachoice.Unnamed, Delivers: true})
	_, err = store.Open(t.Context())
	if !errclass.IsMisconfigured(err) {
		t.Fatalf("beside a relay that renews its lease, Open returned %v", err)
	}

	pg.Exec(t, database, "UPDATE outbox_relay SET beat = extract(epoch FROM now() - interval '61 seconds') * 2000")
	_, err = store.Open(t.Context())
	testutil.Must(t, err)
	_, err = store.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: outbox.NewID().String()}, Claim: spec.ClaimLanes})
	testutil.Must(t, err)
}
