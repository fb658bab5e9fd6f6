package operatortest

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
)

func TestRowSecurity_NoCommandTakesHiddenRowsForNone(t *testing.T) {
	t.Parallel()
	server := testenv.Postgres(t)
	d, owner, monitor := clitest.Database{URL: server.Database(t), PG: server}, server.Role(t, ""), server.Role(t, "")
	as := func(role string) []string { return clitest.Database{URL: testenv.As(t, d.URL, role)}.Env() }
	d.Exec(t, "GRANT ALL ON SCHEMA public TO "+owner)
	clitest.Must(t, as(owner), "migrate", "up")
	d.Exec(t, "INSERT INTO outbox (topic, key, payload) VALUES ('orders', 'k', '1'); GRANT SELECT ON outbox_health TO "+monitor)
	hides := func(table, role string, commands ...string) {
		t.Helper()
		for _, command := range commands {
			clitest.Contains(t, clitest.Fails(t, as(role), strings.Fields(command)...), table+": row-level security hides rows from role "+owner)
		}
	}
	d.Exec(t, "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY")
	clitest.Contains(t, clitest.Must(t, as(monitor), "status"), "pending 1") // the view's owner sees everything

	d.Exec(t, "ALTER TABLE outbox FORCE ROW LEVEL SECURITY; CREATE POLICY tenant ON outbox USING (key = 'other')")
	hides("outbox", monitor, "status --max-age 1h")
	hides("outbox", owner, "status", "events", "why 1", "why --key k", "why --topic orders --key k", "cancel --topic orders --yes", "migrate down")

	d.Exec(t, "CREATE POLICY postrider ON outbox TO "+owner+" USING (true); ALTER TABLE inbox ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
	clitest.Contains(t, clitest.Must(t, as(monitor), "status"), "pending 1")
	hides("inbox", owner, "reconcile --consumer billing", "inbox prune --consumer billing --keep 30d --redelivery 7d")

	d.Exec(t, "ALTER TABLE outbox_delivered ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
	clitest.Contains(t, clitest.Must(t, as(owner), "events"), "orders")
	clitest.Must(t, as(owner), "why", "1")
	hides("outbox_delivered", owner, "events --state delivered", "why 2", "replay --since 1h --yes")
}
