package adopted

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testenv"
)

// BenchmarkFetch fetches 100 and 500 rows of 300 bytes. It reports what each further row adds to the
// fastest fetch, which is the basis of rowTime.
func BenchmarkFetch(b *testing.B) {
	for name, open := range map[string]func(testing.TB) *database{
		"postgres": migratedPostgres, "mariadb": newMariaDB, "sqlite": newSQLite,
		"mysql": func(t testing.TB) *database { return mysqlOn(t, testenv.MySQL(t)) },
	} {
		b.Run(name, func(b *testing.B) {
			d := open(b)
			d.create(b, "events", "CREATE TABLE %s (id INTEGER PRIMARY KEY, topic text, aggregate text, payload text, at "+d.timeType()+", sent_at "+d.timeType()+")", "SELECT, UPDATE")
			values := make([]string, 1000)
			for i := range values {
				values[i] = fmt.Sprintf("(%d, 't', 'key-%[1]d', '%0300[1]d', '2020-01-01 00:00:00', NULL)", i+1)
			}
			d.exec(b, "INSERT INTO "+d.table("events")+" VALUES "+strings.Join(values, ", "))
			s := d.open(b, Config{Table: "events", Mapping: Mapping{
				ID: "id", Topic: "topic", Key: "aggregate", Payload: "payload", CreatedAt: "at", Sent: Sent{Column: "sent_at"},
			}})
			fastest := map[int]time.Duration{100: time.Hour, 500: time.Hour}
			for b.Loop() {
				for rows := range fastest {
					began := time.Now()
					if got := len(fetch(b, s, storeapi.FetchQuery{Rows: rows, Peek: true}).Rows); got != rows {
						b.Fatalf("%d rows of %d", got, rows)
					}
					fastest[rows] = min(fastest[rows], time.Since(began))
				}
			}
			b.ReportMetric(float64(fastest[500]-fastest[100])/400, "ns/row")
			b.ReportMetric(float64(fastest[100]), "ns/100rows")
		})
	}
}
