package sqlite

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/store/internal/attendtest"
)

func TestAttend_IsSeenThroughASymbolicLinkAndABorrowedPool(t *testing.T) {
	t.Parallel()
	name, db := newFile(t)
	link := filepath.Join(t.TempDir(), "link.db")
	must(t, os.Symlink(name, link))
	linked, borrowed := openStore(t, link), openStore(t, name, func(c *Config) { c.URL, c.DB = "", db })
	a, b := attendtest.Join(t, linked, "a"), attendtest.Join(t, borrowed, "b")
	if absent := append(attendtest.Attend(t, linked, a.Fence, b), attendtest.Attend(t, borrowed, b.Fence, a)...); len(absent) != 0 || !a.Attends || !b.Attends {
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
	a := attendtest.Join(t, s, "a")
	mustExec(t, db, `UPDATE outbox_relay SET beat = beat + 2 * 3600000`)
	if m := attendtest.Renew(t, s, a.Fence); m.Beat <= a.Beat+2*3600000 || m.Silent != 0 || !m.Attends {
		t.Errorf("%+v after %+v", m, a)
	}
}
