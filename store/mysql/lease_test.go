package mysql

import (
	"testing"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

// A trigger makes the first join of each session fail as a deadlock's victim does.
func TestJoin_IsTriedAgainAfterADeadlock(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{Prefix: "victim"})
		const trigger = `CREATE TRIGGER once BEFORE INSERT ON victim_relay FOR EACH ROW
			IF @failed IS NULL THEN SET @failed = 1; SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213; END IF`
		if _, err := d.db.ExecContext(t.Context(), trigger); err != nil {
			t.Fatal(err)
		}
		store := s.open(t)
		fence, err := store.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "a"}, Claim: spec.ClaimLanes})
		must(t, err)
		if members, err := store.Renew(t.Context(), fence, ""); err != nil || len(members) != 1 {
			t.Errorf("members %+v, %v", members, err)
		}
	})
}
