// Package attendtest has the steps that the stores' own tests of [relay.Attender] share.
// Each step ends the test after an error.
package attendtest

import (
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// Store is a store whose relays can attend.
type Store interface {
	relay.Leaser
	relay.Attender
}

// Join joins, attends and renews, and returns the lease row.
func Join(t *testing.T, s Store, name string) relay.Member {
	t.Helper()
	f, err := s.Join(t.Context(), relay.Member{Fence: relay.Fence{Instance: name}, Claim: relay.ClaimLanes})
	testutil.Must(t, err)
	Attend(t, s, f)
	return Renew(t, s, f)
}

// Attend attends, and returns the instances among others that are absent.
func Attend(t *testing.T, s Store, f relay.Fence, others ...relay.Member) []string {
	t.Helper()
	absent, err := s.Attend(t.Context(), f, others)
	testutil.Must(t, err)
	return absent
}

// Renew renews a lease and returns its row.
func Renew(t *testing.T, s Store, f relay.Fence) relay.Member {
	t.Helper()
	members, err := s.Renew(t.Context(), f, nil)
	testutil.Must(t, err)
	return members[0]
}
