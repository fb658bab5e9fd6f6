package sqlite

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/relay"
)

func TestAttend_IsSeenThroughASymbolicLinkAndABorrowedPool(t *testing.T) {
	t.Parallel()
	name, db := newFile(t)
	link := filepath.Join(t.TempDir(), "link.db")
	must(t, os.Symlink(name, link))
	linked, borrowed := openStore(t, link), openStore(t, name, func(c *Config) { c.URL, c.DB = "", db })
	a, b := attending(t, linked, "a"), attending(t, borrowed, "b")
	if absent := append(absentTo(t, linked, a.Fence, b), absentTo(t, borrowed, b.Fence, a)...); len(absent) != 0 || !a.Attends || !b.Attends {
		t.Errorf("absent %q of %+v and %+v", absent, a, b)
	}
	must(t, borrowed.Close())
	if _, err := borrowed.Attend(t.Context(), b.Fence, nil); err == nil {
		t.Error("a closed store attends")
	}
}

func TestRenew_RaisesTheBeatAfterTheClockSteppedBack(t *testing.T) {
	t.Parallel()
	s, db := newStore(t)
	a := attending(t, s, "a")
	mustExec(t, db, `UPDATE outbox_relay SET beat = beat + 2 * 3600000`)
	if m := renewed(t, s, a.Fence); m.Beat <= a.Beat+2*3600000 || m.Silent != 0 || !m.Attends {
		t.Errorf("%+v after %+v", m, a)
	}
}

// attending joins, attends and renews, and returns the lease row.
func attending(t *testing.T, s *Store, name string) relay.Member {
	t.Helper()
	f, err := s.Join(t.Context(), relay.Member{Fence: relay.Fence{Instance: name}, Claim: relay.ClaimLanes})
	must(t, err)
	absentTo(t, s, f)
	return renewed(t, s, f)
}

func absentTo(t *testing.T, s *Store, f relay.Fence, others ...relay.Member) []string {
	t.Helper()
	absent, err := s.Attend(t.Context(), f, others)
	must(t, err)
	return absent
}

func renewed(t *testing.T, s *Store, f relay.Fence) relay.Member {
	t.Helper()
	members, err := s.Renew(t.Context(), f, nil)
	must(t, err)
	return members[0]
}
