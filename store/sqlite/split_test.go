package sqlite

import (
	"errors"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/store/internal/branches"
)

func TestSplit_RefusesARowWhoseCopyATriggerSkips(t *testing.T) {
	t.Parallel()
	s, db := newStore(t)
	mustExec(t, db, `CREATE TRIGGER sift BEFORE INSERT ON outbox WHEN new.key = 'skipped' AND new.topic LIKE '%b' BEGIN SELECT RAISE(IGNORE); END`)
	insert(t, db, "t", "skipped", "1")
	insert(t, db, "t", "k", "2")
	split := storeapi.Split{Topic: "t", Branches: []string{"a", "b"}}
	for _, r := range fetch(t, s, storeapi.FetchQuery{}).Rows {
		split.Rows = append(split.Rows, storeapi.SplitRow{Ref: r.Ref, Key: r.Key.Key, Branches: split.Branches})
	}
	if _, err := onetopic.SetBranches(t.Context(), s, "t", split.Branches); err != nil {
		t.Fatal(err)
	}
	if refused, err := onetopic.Split(t.Context(), s, split); err != nil || len(refused) != 2 || !errors.Is(refused[0], branches.ErrSuppressed) || refused[1] != nil {
		t.Errorf("refused %v, %v", refused, err)
	}
	f := fetch(t, s, storeapi.FetchQuery{})
	equal(t, "rows", payloads(f.Rows), []string{"1", "2", "2"})
	if len(f.Paused) != 1 {
		t.Errorf("a fetch lists more than the record: %v", f.Paused)
	}
}
