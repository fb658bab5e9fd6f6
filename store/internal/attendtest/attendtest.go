// Package attendtest has the steps that the stores' own tests of [storeapi.Attender] share.
// Each step ends the test after an error.
package attendtest

import (
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

// Store is a store whose relays can attend.
type Store interface {
	storeapi.Leaser
	storeapi.Attender
}

// Join joins, attends and renews, and returns the lease row.
func Join(t *testing.T, s Store, name string) driver.Member {
	t.Helper()
	f, err := s.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: name}, Claim: spec.ClaimLanes})
	testutil.Must(t, err)
	Attend(t, s, f)
	return Renew(t, s, f)
}

// Attend attends, and returns the instances among others that are absent.
func Attend(t *testing.T, s Store, f driver.Fence, others ...driver.Member) []string {
	t.Helper()
	absent, err := s.Attend(t.Context(), f, others)
	testutil.Must(t, err)
	return absent
}

// Renew renews a lease and returns its row.
func Renew(t *testing.T, s Store, f driver.Fence) driver.Member {
	t.Helper()
	members, err := s.Renew(t.Context(), f, "")
	testutil.Must(t, err)
	return members[0]
}
