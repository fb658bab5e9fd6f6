package mysql

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/mysql/internal/binlog"
)

// logQueue passes transactions from the reader of the log to the stream.
type logQueue struct {
	limit int64 // in bytes
	ring  func()

	mu      sync.Mutex
	waiting logBatch
}

// logBatch is what the log has told between two reads of the stream.
type logBatch struct {
	transactions []binlog.Transaction
	times        []time.Time // when each came
	rows         int
	bytes        int64
	missed       bool // there were other inserts too
}

func (q *logQueue) add(t binlog.Transaction) {
	defer q.ring()
	q.mu.Lock()
	defer q.mu.Unlock()
	b := &q.waiting
	b.times = append(b.times, time.Now())
	b.transactions, b.rows, b.bytes = append(b.transactions, t), b.rows+len(t.Rows), b.bytes+t.Bytes
	if b.missed || b.rows > streamRows || b.bytes > q.limit {
		*b = logBatch{missed: true}
	}
}

// miss is told of an insert whose rows are unknown.
func (q *logQueue) miss() {
	defer q.ring()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = logBatch{missed: true}
}

// holds reports whether all the rows are waiting.
func (q *logQueue) holds(rows []relay.Row) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	ids := map[int64]bool{}
	for _, t := range q.waiting.transactions {
		for _, values := range t.Rows {
			id, _ := binlog.Text(t.Types[0], values[0]) // another layout is a gap at the next read
			ids[integer(id)] = true
		}
	}
	return !slices.ContainsFunc(rows, func(r relay.Row) bool { return !ids[r.ID.Int()] })
}

func (q *logQueue) take() (b logBatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b, q.waiting = q.waiting, logBatch{}
	return b
}

// ownLayout is how the table must begin, because the log has no column names by default.
const ownLayout = "id,event_id,generation,topic,key,type,schema_version,subject_version,payload,content_type,headers," +
	"created_at,queued_at,available_at,held,retry_at,attempts,last_error,"

// loggedAt says where each of rowColumns stands in ownLayout.
var loggedAt = [...]int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 16, 17}

// layout remembers whether the table had ownLayout under its last id.
type layout struct {
	table string
	own   bool
}

func (l *layout) isOwn(ctx context.Context, db *client, table string) (bool, error) {
	if table == l.table {
		return l.own, nil
	}
	err := db.run(ctx, work, bind(queryLayout, textValue(db.cfg.Names.Schema), textValue(db.cfg.Names.Table)), func(v row) error {
		l.table, l.own = table, strings.HasPrefix(text(v[0]), ownLayout)
		return nil
	})
	return l.own && err == nil, err
}

// decodeLogged gives a row of the log the form of a query's, so that one decoder makes all events.
func decodeLogged(d *decoder, types []byte, values [][]byte) (r relay.Row, ok bool) {
	if len(values) <= loggedAt[len(loggedAt)-1] {
		return r, false
	}
	v := make(row, len(loggedAt)+1)
	for i, at := range loggedAt {
		v[i], ok = binlog.Text(types[at], values[at])
		if !ok {
			return r, false
		}
	}
	const longestEscape = len(`\u0000`) // the limit applies to the server's text of the headers
	largest := max(len(values[5]), len(values[8]), len(values[9]), longestEscape*len(values[10]))
	if _, hasEventID := v[1].([]byte); !hasEventID || int64(largest) > d.rowBytes {
		return r, false
	}
	err := d.row(v, &r)
	return r, err == nil
}
