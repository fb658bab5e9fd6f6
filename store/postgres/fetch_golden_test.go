package postgres

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/golden"
	"github.com/postrider/postrider/relay/driver"
)

// Each form is recorded with and without floors and lanes, and once with all its options. The other
// combinations repeat those fragments, so only their digests are recorded.
func TestFetch_SendsTheRecordedStatements(t *testing.T) {
	t.Parallel()
	s, err := New(Config{URL: "postgres://localhost/shop"})
	must(t, err)
	open := &opened{fetch: &fetchTexts{cfg: s.db.cfg, identity: identities[0]}}
	files := map[string]string{
		"compete.sql": s.db.sql.compete, "floors.sql": s.db.sql.floors, "read-keys.sql": s.db.sql.readKeys,
		"observation.sql": s.db.sql.observation, "schedule-floor.sql": s.db.sql.scheduleFloor, "tail-look-up.sql": s.db.cfg.lookUpStatement(nil, false).sql,
	}
	for form, formName := range []string{generalForm: "general", plainForm: "plain", peekForm: "peek", rangesForm: "ranges", shortForm: "short"} {
		options := []string{"floors", "lanes", "no_records", "busy_keys", "without_keys"}
		if fetchForm(form) == shortForm {
			options = options[1:]
		}
		for _, chosen := range subsets(options) {
			name := strings.Join(append([]string{formName}, chosen...), "-")
			sql := renderFetch(t, s, open, fetchForm(form), chosen)
			isBasic := !slices.ContainsFunc(chosen, func(option string) bool { return option != "floors" && option != "lanes" })
			if isBasic || len(chosen) == len(options) {
				files[name+".sql"] = sql
			} else {
				files["digests.txt"] += fmt.Sprintf("%.8x %s\n", sha256.Sum256([]byte(sql)), name)
			}
		}
	}
	golden.Folder(t, "testdata/fetch", files)
}

func subsets(all []string) [][]string {
	sets := [][]string{nil}
	for _, one := range all {
		for _, set := range sets {
			sets = append(sets, append(slices.Clone(set), one))
		}
	}
	return sets
}

func renderFetch(t *testing.T, s *Store, open *opened, form fetchForm, options []string) string {
	ctx, q := t.Context(), storeapi.FetchQuery{Rows: 100}
	for _, option := range options {
		switch option {
		case "floors":
			q.Floors = map[string]storeapi.RowID{}
		case "lanes":
			q.Lanes = &driver.Lanes{1}
		case "no_records":
			q.WithoutRecords = true
		case "busy_keys":
			for id := range int64(1000) {
				q.Skip = append(q.Skip, storeapi.IntID(id))
			}
		case "without_keys":
			q.WithoutKeys = map[string][]string{"orders": {"17"}}
		}
	}
	st := s.fetcher.fetchStatement(ctx, q, open, form)
	return fmt.Sprintf("-- %d parameters\n%s", len(st.params), strings.TrimSpace(st.sql))
}
