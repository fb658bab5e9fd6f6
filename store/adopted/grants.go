package adopted

import "github.com/postrider/postrider/outbox"

// Rights are what a relay's role needs on the table, besides what it needs on ours.
// competing is whether claims compete: then rows are locked before they are deleted.
func (m Mapping) Rights(competing bool) string {
	switch {
	case m.Sent.As == SentCursor:
		return "SELECT"
	case m.Sent.Prune == PruneRows:
		return "SELECT, UPDATE, DELETE"
	case m.withDefaults().Sent.As != SentDelete:
		return "SELECT, UPDATE"
	case competing || m.RetryAt+m.Attempts+m.LastError != "":
		return "SELECT, UPDATE, DELETE"
	}
	return "SELECT, DELETE"
}

// Grant is the statement that gives a role these rights; in MySQL a user, "app" or
// "app@10.%".
func Grant(kind outbox.Dialect, schema, table string, m Mapping, competing bool, role string) (string, error) {
	d, err := dialectOf(kind)
	if err != nil {
		return "", err
	}
	schema = outbox.Names{Schema: schema}.WithDefaults(kind).Schema
	return "GRANT " + m.Rights(competing) + " ON " + qualified(d, schema, table) + " TO " + d.grantee(role), nil
}
