package operatortest

import (
	"fmt"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

func TestLeftOut_CountsInStatusAndExitCodes(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		const yaml = `databases: [{name: shop, table: theirs, columns: {id: id, topic: topic, payload: body, sent: {column: sent, as: flag}%s}}]`
		timed, untimed := clitest.SchemasEnv(t, d.URL, fmt.Sprintf(yaml, ", created_at: made")), clitest.SchemasEnv(t, d.URL, fmt.Sprintf(yaml, ""))
		d.CreateFile(t)
		d.Exec(t, `CREATE TABLE theirs (id bigint PRIMARY KEY, topic text, body text, sent boolean, made timestamp NULL)`)
		clitest.Must(t, timed, "migrate", "up")
		made := time.Now().UTC().Add(-48 * time.Hour).Format(time.DateTime)
		d.Exec(t, fmt.Sprintf(`INSERT INTO theirs VALUES (1, '', '{}', false, '%s'), (2, '', '{}', false, '%[1]s'), (3, 'orders', '{}', false, '%[1]s')`, made))

		clitest.Contains(t, clitest.Must(t, timed, "relay", "--dry-run"), "would send 1", "2 rows are left out: ")
		clitest.Contains(t, clitest.Fails(t, timed, "relay", "--once"), "delivered 1 event\n", `left: database "shop": 2 rows are left out: `)
		clitest.Contains(t, clitest.Must(t, timed, "status"), "pending 0,", "left out 2 (oldest ", "2 rows are left out: ")
		clitest.Contains(t, clitest.Must(t, timed, "status", "--json"), `"left_out_events": 2`, `"reason": "`)
		clitest.Contains(t, clitest.Fails(t, timed, "status", "--max-age", "1h"), "2 unsent rows are left out", "more than 1h")
		clitest.Must(t, timed, "status", "--max-age", "100h")
		clitest.Contains(t, clitest.Fails(t, untimed, "status", "--max-age", "100h"), "their age is unknown")

		d.Exec(t, `UPDATE theirs SET topic = 'orders'`)
		clitest.Must(t, timed, "relay", "--once")
		clitest.Must(t, untimed, "status", "--max-age", "1s")
	})
}
