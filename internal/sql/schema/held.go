package schema

// # Held copies
//
// A release without branches reads held rows without the pauses that guard copies, and passes over
// only the blocked ones. So the column held of a held copy always says 'blocked', and two other
// columns tell its state:
//
//	retry    retry_at is set
//	behind   only available_at is set, to a time in the past, which schedules nothing
//	blocked  neither is set

// Expressions over the innermost table of a query, which has the outbox's columns. They suit all dialects.
const (
	// IsCopy is true of a copy for a branch.
	IsCopy = "topic LIKE '%\x1f@_%'"
	// HeldState is the relay.Held of a row, or NULL.
	HeldState = `(CASE WHEN held = 'blocked' AND ` + IsCopy + ` THEN CASE WHEN retry_at IS NOT NULL THEN 'retry'
		WHEN available_at IS NOT NULL THEN 'behind' ELSE held END ELSE held END)`
	// StoredRetry and StoredBehind are what the column held says in these states.
	StoredRetry  = `CASE WHEN ` + IsCopy + ` THEN 'blocked' ELSE 'retry' END`
	StoredBehind = `CASE WHEN ` + IsCopy + ` THEN 'blocked' ELSE 'behind' END`
	// AvailableWhenBlocked is the available_at of a row that is being blocked.
	AvailableWhenBlocked = `CASE WHEN ` + IsCopy + ` THEN NULL ELSE available_at END`
)
