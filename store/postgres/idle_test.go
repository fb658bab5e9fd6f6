package postgres

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/postgres/pgserver"
	"github.com/postrider/postrider/internal/db/sighting"
	"github.com/postrider/postrider/internal/db/switchover"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

// A row's lock is written to the log, and leaves its transaction in xmax.
func TestKeep_LocksTheLanesOnlyToFreeOrphans(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	fence, err := store.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "a"}, Claim: spec.ClaimLanes})
	must(t, err)
	_, err = store.Claim(t.Context(), fence, storeapi.AllLanes)
	must(t, err)
	const lastLocker = `SELECT max(xmax::text::bigint) FROM {{lane}}`
	before := s.Count(t, lastLocker)
	_, err = store.Keep(t.Context())
	if err != nil || s.Count(t, lastLocker) != before {
		t.Errorf("the lanes of a live relay were locked: %v", err)
	}

	s.Exec(t, `UPDATE {{lane}} SET owner = 'gone' WHERE lane = 255`)
	_, err = store.Keep(t.Context())
	if free := s.Count(t, `SELECT count(*) FROM {{lane}} WHERE owner IS NULL`); err != nil || free != 1 {
		t.Errorf("%d lanes of 1 are free: %v", free, err)
	}
}

func TestFollow_DatabasesOfOneServerShareALogin(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store, neighbor := s.open(t), newSetup(t, option{}).open(t)
	ctx := sighting.With(t.Context(), new(sighting.Board), time.Hour)
	for _, follower := range []*Store{store, neighbor, neighbor} {
		_, err := follower.Follow(ctx)
		must(t, err)
	}
	s.Exec(t, `ALTER ROLE `+identifier(s.relayRole)+` NOLOGIN`)
	_, shared := store.Follow(ctx)
	_, alone := store.Follow(t.Context())
	if shared != nil || alone == nil {
		t.Errorf("without the right to log in: %v beside a neighbor, and %v alone", shared, alone)
	}
}

func TestFollow_NothingIsSharedBehindAPooler(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{in: newDatabase(t, databaseOption{migrated: true, pooler: &testenv.PgBouncerConfig{}})})
	probe, err := pgserver.Dialer(s.open(t).db.cfg.connConfig)(t.Context())
	must(t, err)
	defer probe.Close()
	if process := probe.(switchover.DirectProbe).Process(t.Context()); process != "" {
		t.Errorf("the pooler passes for the server %s", process)
	}
}
