package storetest

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

// attender is a store whose relays can attend.
type attender interface {
	storeapi.Store
	storeapi.Leaser
	storeapi.Attender
}

func asAttender(t testing.TB, s storeapi.Store) attender {
	t.Helper()
	a, ok := s.(attender)
	if !ok {
		t.Skip("this store is no relay.Attender")
	}
	return a
}

// attend returns the absent ones of the others.
func attend(t testing.TB, a attender, f driver.Fence, others ...driver.Member) []string {
	t.Helper()
	absent, err := a.Attend(t.Context(), f, others)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skipf("relays cannot attend here: %v", err)
	}
	if err != nil {
		t.Fatalf("attend %s: %v", f.Instance, err)
	}
	return absent
}

// attending makes a relay that attends, and returns its lease row.
func attending(t testing.TB, a attender, name string) driver.Member {
	t.Helper()
	f := join(t, a, name)
	attend(t, a, f)
	self := renew(t, a, f)[0]
	if !self.Attends {
		t.Skip("this store only watches, as behind a pooler")
	}
	return self
}

var attendCases = []testcase{
	{"a relay attends from the renewal after Attend, and one that never attended does not", func(t *testing.T, d *desk) {
		one, two := asAttender(t, d.Store), asAttender(t, d.Connect(t))
		a, never := join(t, one, "a"), join(t, two, "never")
		renew(t, one, a)
		attend(t, one, a)
		if members := renew(t, two, never); members[0].Attends || members[1].Attends {
			t.Errorf("before the renewal: %+v", members)
		}
		attending(t, one, "a")
		if members := renew(t, two, never); members[0].Attends || !members[1].Attends {
			t.Errorf("after the renewal: %+v", members)
		}
		if members := renew(t, one, join(t, one, "a")); members[0].Attends {
			t.Errorf("a new lease: %+v", members)
		}
	}},
	{"a relay that attends is present until its store is closed", func(t *testing.T, d *desk) {
		one, two, three := asAttender(t, d.Store), asAttender(t, d.Connect(t)), asAttender(t, d.Connect(t))
		a, b, c := attending(t, one, "a"), attending(t, two, "b"), attending(t, three, "c")
		for range 2 {
			if absent := slices.Concat(attend(t, one, a.Fence, b, c), attend(t, two, b.Fence, a, c)); len(absent) != 0 {
				t.Errorf("absent: %q", absent)
			}
		}
		if err := two.Close(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "only b is absent, to both of the others", func() bool {
			return slices.Equal(slices.Concat(attend(t, one, a.Fence, b, c), attend(t, three, c.Fence, a, b)), []string{"b", "b"})
		})
	}},
	{"relays that attend through one store are present to each other", func(t *testing.T, d *desk) {
		one := asAttender(t, d.Store)
		a, b := attending(t, one, "a"), attending(t, one, "b")
		if absent := slices.Concat(attend(t, one, a.Fence, b), attend(t, one, b.Fence, a)); len(absent) != 0 {
			t.Errorf("absent: %q", absent)
		}
		two := asAttender(t, d.Connect(t))
		if absent := attend(t, two, join(t, two, "c"), a, b); len(absent) != 0 {
			t.Errorf("absent to another store: %q", absent)
		}
	}},
	{"a lease that has ended is absent after its store's next Attend", func(t *testing.T, d *desk) {
		one, two := asAttender(t, d.Store), asAttender(t, d.Connect(t))
		left, lost, vanished := attending(t, one, "left"), attending(t, one, "lost"), attending(t, one, "vanished")
		stays, watcher := attending(t, one, "stays"), join(t, two, "watcher")
		attend(t, one, left.Fence) // a lock that was taken twice would need two releases
		if err := one.Leave(t.Context(), left.Fence); err != nil {
			t.Fatal(err)
		}
		for _, m := range []driver.Member{lost, vanished} {
			if ok, err := two.Evict(t.Context(), watcher, m); !ok || err != nil {
				t.Fatalf("evict %s: %v, %v", m.Instance, ok, err)
			}
		}
		if _, err := one.Renew(t.Context(), lost.Fence, ""); !errors.Is(err, errclass.ErrLeaseLost) {
			t.Fatalf("renew of the evicted: %v", err)
		}
		renew(t, one, stays.Fence)
		attend(t, one, stays.Fence)
		if absent := attend(t, two, watcher, left, lost, stays, vanished); !slices.Equal(absent, []string{"left", "lost", "vanished"}) {
			t.Errorf("absent: %q", absent)
		}
	}},
	{"Silent grows until the next renewal", func(t *testing.T, d *desk) {
		one := asAttender(t, d.Store)
		a, b := join(t, one, "a"), join(t, one, "b")
		renew(t, one, b)
		eventually(t, "b is silent", func() bool { return renew(t, one, a)[1].Silent >= 100*time.Millisecond })
		began := time.Now()
		renew(t, one, b)
		// The database's clock is read to the millisecond, twice.
		if silent := renew(t, one, a)[1].Silent; silent > time.Since(began)+5*time.Millisecond {
			t.Errorf("silent for %v after a renewal %v ago", silent, time.Since(began))
		}
	}},
}
