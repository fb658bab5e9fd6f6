//go:build unix

package consumetest

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

// For many keys, the search reads all events, in pages of which most have none of the keys.
func TestErase_FindsAKeyAmongThousandsOfOtherEvents(t *testing.T) {
	t.Parallel()
	const others = `INSERT INTO outbox (topic, key)
		WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 4100)
		SELECT 'orders', 'other' FROM numbers`
	d := clitest.NewFileDB(t).Migrated(t)
	d.Exec(t, others)
	d.Exec(t, "INSERT INTO outbox (topic, key) VALUES ('orders', 'a')")
	d.Exec(t, others)
	command := []string{"erase", "--waiting", "--yes"}
	for key := range strings.FieldsSeq("a b c d e f g h") {
		command = append(command, "orders", key)
	}
	clitest.Contains(t, clitest.Must(t, d.Env(), command...), "nothing is left")
	left := d.Texts(t, "SELECT key || ' ' || count(*) FROM (SELECT key FROM outbox UNION ALL SELECT key FROM outbox_dead) GROUP BY key")
	if len(left) != 1 || left[0] != "other 8200" {
		t.Errorf("the keys that are left, with their events: %q", left)
	}
}

// Without the record, a later rebuild would read the erased events from the broker again.
func TestErase_FailsIfItRemovesTheEventsButCannotRecordThat(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	clitest.Must(t, d.Env(), "write", "--topic", "orders", "--key", "7", "--payload", "{}")
	d.Exec(t, "CREATE TRIGGER broken BEFORE INSERT ON inbox_erasure BEGIN SELECT RAISE(FAIL, 'out of order'); END")
	said := clitest.Fails(t, d.Env(), "erase", "orders", "7", "--waiting", "--yes")
	clitest.Contains(t, said, "the erasure is not recorded", "out of order")
	if strings.Contains(said, "nothing is left") {
		t.Error(said)
	}
}
