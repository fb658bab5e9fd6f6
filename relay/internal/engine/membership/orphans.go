package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

// orphanLanes owns what is known about lanes that are free but cannot be claimed. Their rows were
// deleted, or name a relay that has no lease.
//
//	a claim misses lanes ──► still free at the next renewal ──► still free at the next renewal
//	                         restore them, and claim again      report it, and keep trying
//
// The first wait tells such lanes from those that another relay claimed at the same moment. It
// also leaves the table to a restore that has just emptied it.
type orphanLanes struct {
	lanes driver.Lanes // missed by a claim, and free ever since
	tried bool         // to restore them
	cause error        // of the last restore
	err   error        // set while they are reported
}

// pending reports whether some lanes may still be restored or reported.
func (v *orphanLanes) pending() bool { return v.lanes != driver.Lanes{} && v.err == nil }

// restoreLanes runs before a claim, outside the loop.
func restoreLanes(ctx context.Context, restorer storeapi.LaneRestorer) error {
	if restorer == nil {
		return nil
	}
	return restorer.RestoreLanes(ctx)
}

func (v *orphanLanes) restored(err error) { v.tried, v.cause = true, err }

// claimed takes the lanes that a claim asked for, and those that it got.
func (v *orphanLanes) claimed(asked, got driver.Lanes) {
	if !v.overlaps(asked.Minus(got)) {
		*v = orphanLanes{}
	}
	v.lanes = asked.Minus(got)
}

func (v *orphanLanes) overlaps(lanes driver.Lanes) bool { return v.lanes.Minus(lanes) != v.lanes }

// renewed takes the relays of a renewal.
func (v *orphanLanes) renewed(members []driver.Member) {
	for _, m := range members {
		v.lanes = v.lanes.Minus(m.Lanes)
	}
	switch {
	case v.lanes == driver.Lanes{}:
		*v = orphanLanes{}
	case v.tried:
		cause := cmp.Or(v.cause, errors.New("their rows are missing"))
		v.err = errclass.Hint(fmt.Errorf("%s cannot be claimed or restored: %w", naming.Plural(v.lanes.Len(), "lane", "lanes"), cause), `run "postrider migrate up"`)
	}
}
