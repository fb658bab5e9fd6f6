package costtest

import (
	"bufio"
	"bytes"
	"database/sql"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

// explainAll makes each new session of the database send the executed plans of its statements as
// notices. The statistics views would lag by up to ten seconds.
const explainAll = `DO $$ DECLARE setting text; BEGIN
	FOREACH setting IN ARRAY ARRAY['session_preload_libraries = auto_explain', 'auto_explain.log_min_duration = 0',
		'auto_explain.log_analyze = on', 'auto_explain.log_timing = off', 'auto_explain.log_nested_statements = on',
		'auto_explain.log_buffers = on', 'auto_explain.log_format = json', 'auto_explain.log_level = info']
	LOOP EXECUTE format('ALTER DATABASE %I SET %s', current_database(), setting); END LOOP;
END $$`

// Postgres returns a meter, and the URL to use in place of url. admin is a superuser's pool of that
// database. The meter counts the rows that scans return or filter out, outside the catalogs.
func Postgres(t testing.TB, admin *sql.DB, url string) (_ Meter, metered string) {
	t.Helper()
	_, err := admin.ExecContext(t.Context(), explainAll)
	testutil.Must(t, err)
	var plans planNotices
	w := &wire{copyReplies: plans.filter}
	return func(t testing.TB, f func()) Cost {
		t.Helper()
		plans.take()
		cost := w.measure(f)
		for _, text := range plans.take() {
			var statement struct {
				Text string `json:"Query Text"`
				Plan planNode
			}
			testutil.Must(t, json.NewDecoder(bytes.NewReader(text)).Decode(&statement))
			cost.Pages += statement.Plan.Hits + statement.Plan.Misses
			statement.Plan.addTo(&cost, statement.Text)
		}
		return cost
	}, w.listen(t, url, map[string]string{"sslmode": "disable"})
}

// planNotices takes the plans out of a server's replies.
type planNotices struct {
	mu    sync.Mutex
	plans [][]byte
}

func (p *planNotices) filter(client io.Writer, server io.Reader) (int64, error) {
	in, out := bufio.NewReaderSize(server, 64<<10), bufio.NewWriterSize(client, 64<<10)
	for {
		header, err := in.Peek(5) // the type, and a length that includes itself
		if err != nil {
			return 0, err
		}
		message := make([]byte, 1+binary.BigEndian.Uint32(header[1:]))
		if _, err := io.ReadFull(in, message); err != nil {
			return 0, err
		}
		if _, plan, found := bytes.Cut(message, []byte("plan:\n")); found && message[0] == 'N' {
			p.mu.Lock()
			p.plans = append(p.plans, plan)
			p.mu.Unlock()
		} else {
			_, err = out.Write(message)
		}
		if in.Buffered() == 0 {
			err = out.Flush()
		}
		if err != nil {
			return 0, err
		}
	}
}

func (p *planNotices) take() (plans [][]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	plans, p.plans = p.plans, nil
	return plans
}

// planNode has its counts of rows as averages over its loops.
type planNode struct {
	Type      string  `json:"Node Type"`
	Table     string  `json:"Relation Name"`
	Index     string  `json:"Index Name"`
	Loops     float64 `json:"Actual Loops"`
	Returned  float64 `json:"Actual Rows"`
	Filtered  float64 `json:"Rows Removed by Filter"`
	Rechecked float64 `json:"Rows Removed by Index Recheck"`
	Hits      int64   `json:"Shared Hit Blocks"` // includes those of Plans, as Misses does
	Misses    int64   `json:"Shared Read Blocks"`
	Plans     []planNode
}

func (n planNode) addTo(cost *Cost, statement string) {
	if n.Table != "" && !strings.HasPrefix(n.Table, "pg_") && strings.HasSuffix(n.Type, "Scan") {
		// A look-up that finds nothing has examined an entry too.
		cost.addScan(int64(n.Loops*max(n.Returned+n.Filtered+n.Rechecked, 1)), func() string {
			return fmt.Sprintf("%s of %s %s, %.0f times, in %.200s", n.Type, n.Table, n.Index, n.Loops, strings.Join(strings.Fields(statement), " "))
		})
	}
	for _, child := range n.Plans {
		child.addTo(cost, statement)
	}
}
