package cli

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
)

func TestRowSecurity_NoCommandTakesHiddenRowsForNone(t *testing.T) {
	t.Parallel()
	server := testenv.Postgres(t)
	d, owner, monitor := database{url: server.Database(t), pg: server}, server.Role(t, ""), server.Role(t, "")
	as := func(role string) []string { return database{url: testenv.As(t, d.url, role)}.env() }
	d.exec(t, "GRANT ALL ON SCHEMA public TO "+owner)
	must(t, as(owner), "migrate", "up")
	d.exec(t, "INSERT INTO outbox (topic, key, payload) VALUES ('orders', 'k', '1'); GRANT SELECT ON outbox_health TO "+monitor)
	hides := func(table, role string, commands ...string) {
		t.Helper()
		for _, command := range commands {
			contains(t, fails(t, as(role), strings.Fields(command)...), table+": row-level security hides rows from role "+owner)
		}
	}
	d.exec(t, "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY")
	contains(t, must(t, as(monitor), "status"), "pending 1") // the view's owner sees everything

	d.exec(t, "ALTER TABLE outbox FORCE ROW LEVEL SECURITY; CREATE POLICY tenant ON outbox USING (key = 'other')")
	hides("outbox", monitor, "status --max-age 1h")
	hides("outbox", owner, "status", "events", "why 1", "why --key k", "why --topic orders --key k", "cancel --topic orders --yes", "migrate down")

	d.exec(t, "CREATE POLICY postrider ON outbox TO "+owner+" USING (true); ALTER TABLE inbox ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
	contains(t, must(t, as(monitor), "status"), "pending 1")
	hides("inbox", owner, "reconcile --consumer billing", "inbox prune --consumer billing --keep 30d --redelivery 7d")

	d.exec(t, "ALTER TABLE outbox_delivered ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
	contains(t, must(t, as(owner), "events"), "orders")
	must(t, as(owner), "why", "1")
	hides("outbox_delivered", owner, "events --state delivered", "why 2", "replay --since 1h --yes")
}
