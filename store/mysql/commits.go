package mysql

import (
	"context"
	"strconv"
	"strings"
	"time"
)

// # Waking without the log
//
// Any user may see the global transaction ids (GTIDs) that a server has given out. They tell
// that something has committed, but not in which table.
//
// MySQL can wait for the next GTID. MariaDB's MASTER_GTID_WAIT sees only replicated
// transactions and never returns on a primary, so there the last GTID is read repeatedly.
//
// The relay's own writes ring too. That cannot feed itself, because a fetch writes nothing.

// commitRest is the shortest time between two rings. Without it a busy server would cause a
// fetch for each of its commits.
const commitRest = 20 * time.Millisecond

// numbersCommits reports whether the next commit gets a GTID that can be foreseen. In a
// cluster, MySQL's GTIDs have the cluster's UUID, and another node may give out the next one.
func (f facts) numbersCommits() bool {
	if f.variables["log_bin"] != "ON" {
		return false
	}
	if f.server.MariaDB {
		return true
	}
	clustered := f.variables["group_replication_group_name"] != "" || f.variables["wsrep_on"] == "ON"
	return strings.HasPrefix(f.variables["gtid_mode"], "ON") && !clustered
}

// commitWatch finds out whether anything has committed since it last said so. Its first
// answer is yes, for the time in which nobody watched.
type commitWatch struct {
	conn *conn
	facts

	begun   bool
	gtid    string // the next one in MySQL, the last one in MariaDB
	changed bool   // at the last look
}

func (w *commitWatch) committed(ctx context.Context) (bool, error) {
	if w.server.MariaDB {
		return w.compareLast(ctx)
	}
	return w.awaitNext(ctx)
}

// awaitNext waits up to a second for MySQL's next commit, which is visible by then.
func (w *commitWatch) awaitNext(ctx context.Context) (bool, error) {
	if w.begun {
		timedOut := false
		err := w.conn.query(ctx, bind(queryAwaitGTID, textValue(w.gtid)), readOne(&timedOut, isTrue))
		if err != nil || timedOut {
			return false, err
		}
	}
	w.begun = true
	return true, w.conn.query(ctx, queryExecutedGTIDs, func(v row) error { w.gtid = nextGTID(text(v[0]), w.identity); return nil })
}

// compareLast looks at MariaDB's last GTID. That changes shortly before the commit is
// visible, so each change is reported twice.
func (w *commitWatch) compareLast(ctx context.Context) (bool, error) {
	before, again := w.gtid, w.changed
	err := w.conn.query(ctx, queryLastGTID, readOne(&w.gtid, text))
	w.changed, w.begun = w.gtid != before || !w.begun, true
	return w.changed || again, err
}

// nextGTID returns the GTID that a server gives out next: the lowest free number of its UUID.
// A set is written as "UUID:1-5:8:tag:1-2,UUID:1", with the intervals in ascending order.
func nextGTID(executed, uuid string) string {
	var last uint64
	for set := range strings.SplitSeq(executed, ",") {
		intervals, ours := strings.CutPrefix(strings.TrimSpace(set), uuid+":")
		first, _, _ := strings.Cut(intervals, ":")
		switch end, fromOne := strings.CutPrefix(first, "1-"); {
		case ours && fromOne:
			last, _ = strconv.ParseUint(end, 10, 64)
		case ours && first == "1":
			last = 1
		}
	}
	return uuid + ":" + strconv.FormatUint(last+1, 10)
}
