package sqlconsume

import "github.com/postrider/postrider/outbox"

// Grants returns what a consumer needs beyond a relay's privileges. It keeps the ids of events in
// the inbox and its positions beside them, and "reconcile" reads the inbox's dead letters.
func Grants(dialect outbox.Dialect, names outbox.Names, quotedRole string) []string {
	return []string{
		names.Expand(dialect, "GRANT SELECT, INSERT, DELETE ON {{inbox}} TO ") + quotedRole,
		names.Expand(dialect, "GRANT SELECT, INSERT, UPDATE ON {{inbox_version}} TO ") + quotedRole,
		names.Expand(dialect, "GRANT SELECT ON {{inbox_dead}} TO ") + quotedRole,
	}
}
