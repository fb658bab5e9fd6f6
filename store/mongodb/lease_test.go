package mongodb

import (
	"errors"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/stored/sourcereport"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

func TestRenew_ReportsTheSourceOfAConsumer(t *testing.T) {
	store := newSetup(t).open(t)
	ctx := sourcereport.With(t.Context(), func() sourcereport.State {
		return sourcereport.State{Err: errors.New("no stream"), Backlog: 20, Removed: 7}
	})
	f, err := store.Join(ctx, driver.Member{Fence: driver.Fence{Instance: "a"}, Claim: spec.ClaimLanes})
	testutil.Must(t, err)
	all, err := store.Renew(ctx, f, nil)
	testutil.Must(t, err)
	if got, want := all[0].Unreachable, sourcereport.Attach(ctx, nil); len(got) == 0 || !slices.Equal(got, want) {
		t.Errorf("the lease reports %q, want %q", got, want)
	}
}
