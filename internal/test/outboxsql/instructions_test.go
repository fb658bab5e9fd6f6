//go:build linux

package outboxsql

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// BenchmarkInstructions counts with valgrind how many thousand instructions of the server an event
// adds to a small transaction. Other work on the machine does not change the counts.
func BenchmarkInstructions(b *testing.B) {
	if _, err := exec.LookPath("valgrind"); err != nil {
		b.Skip("install valgrind")
	}
	for _, version := range testenv.PGVersions() {
		b.Run(fmt.Sprint("PostgreSQL ", version), func(b *testing.B) {
			c, bare := newCounter(b, version, ""), newCounter(b, version, dropTriggers)
			for b.Loop() {
				alone, beside := c.each("", 10, 60), c.each("EXECUTE other;", 10, 60)
				b.ReportMetric(alone, "transaction")
				b.ReportMetric(c.each("EXECUTE one('%[1]d');", 10, 60)-alone, "alone")
				b.ReportMetric(c.each("EXECUTE one('%[1]d'); EXECUTE other;", 10, 60)-beside, "beside-a-writer")
				b.ReportMetric((c.each("EXECUTE one('%[1]d'); EXECUTE one('a%[1]d');", 10, 60)-alone)/2, "each-of-2")
				b.ReportMetric((c.each("EXECUTE hundred;", 8, 14)-alone)/100, "each-of-100")
				b.ReportMetric((c.each("EXECUTE hundred; EXECUTE other;", 8, 14)-beside)/100, "each-of-100-beside-a-writer")
				b.ReportMetric(bare.each("EXECUTE one('%[1]d');", 10, 60)-alone, "without-triggers")
				b.ReportMetric(bare.each("EXECUTE one('%[1]d'); EXECUTE other;", 10, 60)-beside, "beside-a-writer-without-triggers")
				b.ReportMetric((bare.each("EXECUTE hundred;", 8, 14)-alone)/100, "each-of-100-without-triggers")
			}
		})
	}
}

// dropTriggers leaves the outbox as "migrate up --no-triggers" does.
const dropTriggers = `DROP TRIGGER outbox_check ON outbox; DROP TRIGGER outbox_commit_order ON outbox; DROP TRIGGER IF EXISTS outbox_bell ON outbox`

// counter runs a stopped server in single-user mode.
type counter struct {
	*testing.B
	program, data, database string
}

func newCounter(b *testing.B, version int, change string) counter {
	pg := testenv.StartPostgres(b, testenv.PGConfig{Version: version, Settings: map[string]string{"max_prepared_transactions": "0"}})
	url := pg.Database(b, testenv.Migrated(outbox.Names{}))
	pg.Exec(b, url, `CREATE TABLE account (id int PRIMARY KEY, balance bigint); INSERT INTO account SELECT generate_series(0, 999), 0;
		CREATE TABLE orders (id bigserial PRIMARY KEY, account int, amount bigint); `+change)
	value := func(query string) string { return pg.Query(b, url, query)[0] }
	program, err := os.Readlink(path.Join("/proc", value("SELECT split_part(pg_read_file('postmaster.pid'), E'\\n', 1)"), "exe"))
	testutil.Must(b, err)
	c := counter{b, program, filepath.Clean(value("SHOW data_directory")), value("SELECT current_database()")}
	pg.Stop()
	return c
}

// prepared has the statements of a transaction. other stands for a writer that draws an id meanwhile.
const prepared = `PREPARE pay(int) AS UPDATE account SET balance = balance + 1 WHERE id = $1; ` +
	`PREPARE place(int) AS INSERT INTO orders (account, amount) VALUES ($1, 10); ` +
	`PREPARE other AS SELECT nextval('outbox_id_seq'); ` +
	`PREPARE one(text) AS INSERT INTO outbox (topic, key, type, payload) VALUES ('orders', $1, 'placed', '%[1]s'); ` +
	`PREPARE hundred AS INSERT INTO outbox (topic, key, type, payload) SELECT 'orders', g::text, 'placed', '%[1]s' FROM generate_series(1, 100) g;` + "\n"

// each returns the thousands of instructions of one transaction. The difference between a short run
// and a long one leaves out the server's start and the planning.
func (c counter) each(statements string, few, many int) float64 {
	return (c.count(statements, many) - c.count(statements, few)) / float64(many-few) / 1000
}

var collected = regexp.MustCompile(`Collected : (\d+)`)

func (c counter) count(statements string, transactions int) float64 {
	var script strings.Builder
	fmt.Fprintf(&script, prepared, strings.Repeat("x", 300))
	for i := range transactions {
		fmt.Fprintf(&script, "BEGIN; EXECUTE pay(%[1]d); EXECUTE place(%[1]d); "+statements+" COMMIT;\n", i)
	}
	cmd := exec.CommandContext(c.Context(), "valgrind", "--tool=callgrind", "--callgrind-out-file=/dev/null",
		c.program, "--single", "-D", c.data, "-F", "-c", "shared_buffers=16MB", "-c", "full_page_writes=off", "-c", "wal_level=replica", c.database)
	cmd.Stdin, cmd.Dir = strings.NewReader(script.String()), c.data
	if os.Getuid() == 0 { // the server refuses to run as root
		folder, err := os.Stat(c.data)
		testutil.Must(c, err)
		owner := folder.Sys().(*syscall.Stat_t)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}}
	}
	out, err := cmd.CombinedOutput()
	total := collected.FindSubmatch(out)
	if err != nil || total == nil || strings.Contains(string(out), "ERROR") || strings.Contains(string(out), "WARNING") {
		c.Fatalf("%v\n%s", err, out)
	}
	instructions, err := strconv.ParseFloat(string(total[1]), 64)
	testutil.Must(c, err)
	return instructions
}
