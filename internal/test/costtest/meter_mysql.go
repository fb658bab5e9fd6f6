package costtest

import (
	"database/sql"
	"io"
	"testing"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/test/testutil"
)

// MySQL returns a meter for MySQL or MariaDB, and the URL to use in place of url. admin is an
// administrator's pool. The meter counts the reads of the whole server, which must be the test's own.
func MySQL(t testing.TB, admin *sql.DB, url string) (_ Meter, metered string) {
	t.Helper()
	_, err := admin.ExecContext(t.Context(), "SET GLOBAL innodb_monitor_enable = 'icp_no_match'")
	testutil.Must(t, err)
	first := serverReads(t, admin)
	pageReads(t, admin)
	pageReads(t, admin)
	own := serverReads(t, admin) - first // reading the counters raises them
	w := &wire{copyReplies: io.Copy}
	return func(t testing.TB, f func()) Cost {
		t.Helper()
		before := serverReads(t, admin)
		pages := pageReads(t, admin)
		cost := w.measure(f)
		cost.Pages = pageReads(t, admin) - pages
		cost.Rows = max(serverReads(t, admin)-before-own, 0)
		return cost
	}, w.listen(t, url, nil)
}

func pageReads(t testing.TB, admin *sql.DB) (pages int64) {
	t.Helper()
	row := admin.QueryRowContext(t.Context(), "SHOW GLOBAL STATUS LIKE 'Innodb_buffer_pool_read_requests'")
	testutil.Must(t, row.Scan(new(string), &pages))
	return pages
}

// serverReads includes the index entries that InnoDB rejects by itself, which no handler sees.
func serverReads(t testing.TB, admin *sql.DB) (sum int64) {
	t.Helper()
	for _, query := range []string{
		"SHOW GLOBAL STATUS LIKE 'Handler_read%'",
		"SELECT NAME, `COUNT` FROM information_schema.INNODB_METRICS WHERE NAME = 'icp_no_match'",
	} {
		testutil.Must(t, sqldialect.Each(t.Context(), admin, query, nil, func(scan sqldialect.Scan) error {
			var name string
			var reads int64
			err := scan(&name, &reads)
			sum += reads
			return err
		}))
	}
	return sum
}
