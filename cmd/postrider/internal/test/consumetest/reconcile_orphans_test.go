package consumetest

import (
	"fmt"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/outbox/inbox"
)

func TestReconcile_FailsIfOrphansMayHaveExpiredAtTheConsumer(t *testing.T) {
	t.Parallel()
	const expired, waiting = "00000000-0000-4000-8000-000000000001", "00000000-0000-4000-8000-000000000002"
	d := clitest.NewFileDB(t).Migrated(t)
	clitest.Must(t, d.Env(), "migrate", "up", "--consumer", "billing")
	written := time.Now().Add(-time.Minute)
	headers := fmt.Sprintf(`{"ce-source":"postrider/default","postrider-topic":"orders","ce-time":%q}`, written.UTC().Format(time.RFC3339))
	d.Exec(t, fmt.Sprintf("INSERT INTO consume_billing (event_id, topic, payload, headers) VALUES ('%s', 'received', '{}', '%s')", waiting, headers))
	list := []string{"reconcile", "--consumer", "billing", "--topic", "orders", "--orphans", "--only-producer", "--since", "1h"}
	clitest.Contains(t, clitest.Exits(t, 0, d.Env(), list...).Errors, "orphans=1", "unknown=0")

	d.Exec(t, fmt.Sprintf("INSERT INTO inbox VALUES ('consume:billing', '%s', %d)", expired, written.UnixMilli()))
	result := clitest.Exits(t, 1, d.Env(), list...)
	clitest.Contains(t, result.Errors, "orphans=1", "unknown=1", "the list may be incomplete")
	if result.Out != waiting+"\n" {
		t.Errorf("the list is %q, want the waiting orphan", result.Out)
	}
	clitest.Contains(t, clitest.Exits(t, 1, d.Env(), append(list, "--json")...).Out, `"unknown": 1`, waiting)

	// A prune removes the arrival, and leaves its marker.
	d.Exec(t, fmt.Sprintf("UPDATE inbox SET consumer = '%s', identity = 'consume:billing%s'", inbox.PrunedEarly, inbox.LostEntries))
	result = clitest.Exits(t, 1, d.Env(), list...)
	clitest.Contains(t, result.Errors, "orphans=1", "unknown=?", "the list may be incomplete", "inbox_retention")
	if result.Out != waiting+"\n" {
		t.Errorf("after a prune, the list is %q, want the waiting orphan", result.Out)
	}
	clitest.Contains(t, clitest.Exits(t, 1, d.Env(), append(list, "--json")...).Out, `"inbox_pruned": true`, waiting)
}
