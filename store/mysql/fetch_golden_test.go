package mysql

import (
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
	"github.com/postrider/postrider/internal/test/golden"
	"github.com/postrider/postrider/relay/driver"
)

// The statements of a fetch's transaction are recorded before bind fills in their values and conditions.
func TestFetch_SendsTheRecordedStatements(t *testing.T) {
	t.Parallel()
	sql, noRecords := newQueries(Config{}), storeapi.FetchQuery{WithoutRecords: true}
	files := map[string]string{
		"state.sql": sql.state, "paused.sql": sql.paused, "paused-no_records.sql": controlsFor(noRecords, sql.paused),
		"due.sql": sql.due, "next.sql": sql.next, "probe.sql": sql.probe, "closed.sql": sql.closed,
		"topics.sql": sql.topics, "wanted-topics.sql": sql.wantedTopics, "ready-rows.sql": sql.readyRows,
		"rows.sql": sql.rows, "all-rows.sql": sql.allRows, "fresh.sql": sql.fresh, "all-fresh.sql": sql.allFresh,
	}
	identity := identityOf(mysqlserver.Version{})
	partial := storeapi.FetchQuery{Lanes: &driver.Lanes{1}, Without: []string{"paused"}}
	for name, read := range map[string]singleRead{
		"single-all_states":         {scope: allStates},
		"single-ready_rows":         {scope: readyRows},
		"single-ready_rows-look_up": {scope: readyRows, looksUp: true},
		"single-above_floors":       {scope: aboveFloors, looksUp: true},
	} {
		files[name+".sql"] = read.statement(&sql, identity, storeapi.FetchQuery{}, 100).text
		files[name+"-partial.sql"] = controlsFor(noRecords, read.statement(&sql, identity, partial, 100).text)
	}
	golden.Folder(t, "testdata/fetch", files)
}
