package sqlite

import (
	"testing"

	"github.com/postrider/postrider/internal/test/golden"
)

func TestFetch_SendsTheRecordedStatements(t *testing.T) {
	t.Parallel()
	large := &largeRows{db: &client{}}
	files := map[string]string{"rows-old_library.sql": large.bounded(t.Context(), nil, selectRows)}
	large.measurable.Store(true)
	for name, text := range map[string]string{
		"now": selectNow, "controls": selectControl, "pauses": selectPauses, "topics": selectTopics,
		"ids": selectIDs, "ids-without_keys": selectOtherIDs, "rows": selectRows,
		"due": selectDue, "next": selectNext, "probe": selectProbed,
	} {
		files[name+".sql"] = large.bounded(t.Context(), nil, text)
	}
	golden.Folder(t, "testdata/fetch", files)
}
