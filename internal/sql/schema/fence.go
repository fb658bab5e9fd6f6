package schema

import (
	"fmt"

	"github.com/postrider/postrider/internal/errclass"
	"github.com/postrider/postrider/internal/storeapi"
)

// # The version fence
//
// While an outbox has a record of branches, its version table has the row 1000. A release without
// branches takes the highest row for the version, and so refuses the outbox.
//
// The fence replaces the row 5, and counts as that version. From version 6 on, it stands beside
// the row of the version. Later features need no fence: see [CheckRelease].

// Expressions over {{version}}, and statements for all dialects.
const (
	// Version is the version of the tables, or 0 if they have none.
	Version = `coalesce(max(CASE version WHEN 1000 THEN 5 ELSE version END), 0)`
	// Fences is 1 if the fence stands, and otherwise 0.
	Fences = `count(CASE version WHEN 1000 THEN 1 END)`
	// Raised is true if the fence stands and has replaced the row 5.
	Raised = `(` + Fences + ` > count(CASE version WHEN 5 THEN 1 END))`

	// Unfenced finds the topic and the reason of one record of branches, unless the fence is [Raised].
	Unfenced = `SELECT name, reason FROM {{control}} WHERE kind = '` + storeapi.ControlBranches + `'
		AND NOT (SELECT ` + Raised + ` FROM {{version}}) LIMIT 1`

	// IntoFence completes an INSERT of the fence.
	IntoFence = `INTO {{version}} (version) VALUES (1000)`
	// DeleteReplaced comes before that INSERT, so that rows are locked in their order.
	DeleteReplaced = `DELETE FROM {{version}} WHERE version = 5`
	// KeepVersion comes before DeleteFence, and brings back the row 5.
	KeepVersion = `INSERT INTO {{version}} (version) SELECT 5
		FROM (SELECT count(*) AS n FROM {{version}} WHERE version < 1000) AS versions WHERE n = 0`
	// DeleteFence removes the fence.
	DeleteFence = `DELETE FROM {{version}} WHERE version = 1000`
)

// branchesVersion is the last version that the libraries of earlier releases can migrate to. Beside
// the fence, they would skip a migration that is pending.
const branchesVersion = 5

// CheckBranches returns a [errclass.Misconfigured] error if tables of this version cannot get the fence.
func CheckBranches(version int) error {
	if version >= branchesVersion {
		return nil
	}
	return errclass.Misconfigured(errclass.Hint(
		fmt.Errorf("tables of version %d: branches need version %d", version, branchesVersion), `run "postrider migrate up"`))
}

// FenceDenied returns the error for a role that may not write the fence in a table.
func FenceDenied(table string) error {
	return errclass.Misconfigured(errclass.Hint(
		fmt.Errorf("table %s: the role lacks INSERT or DELETE, which branches need", table), `run "postrider grants"`))
}
