package schema

// # Held copies
//
// The fifth release stores every held copy as 'blocked', and tells its state by two other columns.
// This release reads that form, and writes it only for a copy that is blocked:
//
//	retry    retry_at is set
//	behind   only available_at is set, to a time in the past, which schedules nothing
//	blocked  neither is set

// Expressions over the innermost table of a query, which has the outbox's columns. They suit all dialects.
const (
	// IsCopy is true of a copy for a branch.
	IsCopy = "topic LIKE '%\x1f@_%'"
	// HeldState is the storeapi.Held of a row, or NULL.
	HeldState = `(CASE WHEN held = 'blocked' AND ` + IsCopy + ` THEN CASE WHEN retry_at IS NOT NULL THEN 'retry'
		WHEN available_at IS NOT NULL THEN 'behind' ELSE held END ELSE held END)`
	// AvailableWhenBlocked is the available_at of a row that is being blocked.
	AvailableWhenBlocked = `CASE WHEN ` + IsCopy + ` THEN NULL ELSE available_at END`
)
