package mysql

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/store/internal/attendtest"
)

func TestAttend_SurvivesARollbackAndIsRestoredOnANewConnection(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		one, two := s.open(t), s.open(t)
		a, b := attendtest.Join(t, one, "a"), attendtest.Join(t, two, "b")
		err := one.leaser.transact(t.Context(), "fail", func(ctx context.Context, c *conn) error { return c.query(ctx, beginWrite+"SIGNAL SQLSTATE '45000'") })
		if absent := attendtest.Attend(t, two, b.Fence, a); err == nil || len(absent) != 0 || !a.Attends {
			t.Fatalf("after a rollback (%v): absent %q, %+v", err, absent, a)
		}
		for what, end := range map[string]func(){
			"reset": one.db.pool.ResetAll,
			"killed": func() {
				s.Exec(t, fmt.Sprint("KILL ", s.Count(t, bind("SELECT IS_USED_LOCK(?)", lockName(a.Fence)))))
			},
		} {
			end()
			eventually(t, what+": a is absent", func() bool { return len(attendtest.Attend(t, two, b.Fence, a)) == 1 })
			if _, err := one.Attend(t.Context(), a.Fence, nil); errors.Is(err, errors.ErrUnsupported) {
				t.Errorf("%s: %v", what, err)
			}
			attendtest.Attend(t, one, a.Fence)
			if absent := attendtest.Attend(t, two, b.Fence, a); len(absent) != 0 || !attendtest.Renew(t, one, a.Fence).Attends {
				t.Errorf("%s: not restored; absent: %q", what, absent)
			}
		}
	})
}

func TestRenew_RaisesTheBeatAfterTheClockSteppedBack(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		a := attendtest.Join(t, store, "a")
		s.Exec(t, `UPDATE {{relay}} SET beat = beat + 2 * 3600000`)
		if m := attendtest.Renew(t, store, a.Fence); m.Beat <= a.Beat+2*3600000 || m.Silent != 0 || !m.Attends {
			t.Errorf("%+v after %+v", m, a)
		}
	})
}

func TestJoin_EndsALongSilentRivalAtFirstSight(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		attendtest.Join(t, s.open(t), "renewed")
		s.Exec(t, `UPDATE {{relay}} SET beat = beat - 2 * 120000`)
		s.Exec(t, `INSERT INTO {{relay}} (instance, epoch, beat, host, version, started_at) VALUES ('joined', 1, 0, '', '', UTC_TIMESTAMP(6) - INTERVAL 2 MINUTE)`)
		m := driver.Member{Fence: driver.Fence{Instance: "b"}, Claim: spec.ClaimCompeting}
		if _, err := s.open(t).Join(t.Context(), m); err != nil {
			t.Errorf("first join: %v", err)
		}
	})
}
