package lint

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
)

func TestAPICheck_FollowsAMovedType(t *testing.T) {
	t.Parallel()
	m := newMiniature(t)
	cache := testenv.Cached(t, "apidiff")
	const (
		types = "type Row struct{ ID, Key int }; type Store interface{ Fetch() Row }"
		rest  = "type Config struct{ Store Store }; func Send(Row) {}"
	)
	m.must("scripts/pin.sh; echo 'package relay; " + types + "; " + rest + "' >relay/api.go; git add -A; git commit -qm release")
	release := strings.TrimSpace(m.must("git rev-parse HEAD"))
	t.Cleanup(func() {
		files, _ := filepath.Glob(filepath.Join(cache, "*", release+"*"))
		for _, file := range files {
			_ = os.Remove(file)
		}
	})
	m.must("echo first 1 " + release + " >scripts/releases.txt; mkdir relay/driver")

	move := func(types, rest string) string {
		return "echo 'package driver; " + types + "' >relay/driver/d.go; " +
			`echo 'package relay; import "` + root + `/relay/driver"; type Row = driver.Row; type Store = driver.Store; ` + rest + "' >relay/api.go; " +
			"scripts/api-check.sh"
	}
	m.must(move(types, rest))
	m.refuses(move(strings.Replace(types, "ID, Key", "ID", 1), rest), "Row.Key: removed")
	m.refuses(move(strings.Replace(types, "Fetch() Row", "Fetch() Row; Close()", 1), rest), "Store.Close: added")
	m.refuses(move(types, strings.Replace(rest, "Send(Row)", "Send(*Row)", 1)), "Send: changed")
}
