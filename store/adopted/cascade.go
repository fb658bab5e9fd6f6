package adopted

import (
	"context"
	"slices"
)

// checkCascade refuses to delete from a table whose rows refer to each other with ON DELETE
// CASCADE, as an event may to the one that caused it: a sent row would take unsent ones along.
func (sh *shape) checkCascade(ctx context.Context, q querier) error {
	found, err := sh.s.d.cascades(ctx, q, sh.s.cfg.Table, sh.name)
	if slices.Contains(found, true) {
		return refuse("make that foreign key ON DELETE SET NULL, or keep the sent rows",
			"its rows refer to each other with ON DELETE CASCADE: deleting a sent one could delete unsent ones")
	}
	return err
}
