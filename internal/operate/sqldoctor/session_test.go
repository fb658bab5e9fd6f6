package sqldoctor

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/outbox"
)

func TestOutline_EndsBeforeTheFirstValue(t *testing.T) {
	t.Parallel()
	for d, cases := range map[outbox.Dialect]map[string]string{
		outbox.Postgres: {
			"SELECT *\n\tFROM \"Orders\" o2":     `SELECT * FROM "Orders" o2`,
			`ALTER ROLE a PASSWORD 'secret'`:     `ALTER ROLE a PASSWORD …`,
			`SELECT E'\' secret', 'cut off`:      `SELECT E …`,
			`SELECT $a$secret$a$`:                `SELECT …`,
			`UPDATE t SET card=4111111111111111`: `UPDATE t SET card= …`,
			`SELECT a /* secret */`:              `SELECT a …`,
			`-- secret`:                          `…`,
			strings.Repeat("a", 300):             strings.Repeat("a", outlineBytes) + " …",
			``:                                   ``,
		},
		outbox.MySQL: {
			"INSERT INTO `t` VALUES (\"secret\")": "INSERT INTO `t` VALUES ( …",
			`SELECT 0x736563726574`:               `SELECT …`,
			`SELECT _binary'secret'`:              `SELECT _binary …`,
			`SELECT a # secret`:                   `SELECT a …`,
		},
	} {
		for query, want := range cases {
			if got := outline(d, query); got != want {
				t.Errorf("%s: %q: got %q, want %q", d, query, got, want)
			}
		}
	}
}
