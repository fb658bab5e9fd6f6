package migrate

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing/fstest"

	"github.com/pressly/goose/v3"
)

// The first statement of going down locks writers out and looks once more, in
// the transaction that drops the tables: an event that was committed after the
// first look must not be dropped with them.

// guarded returns the migrations with the guard at the head of the first one's
// way down, which is run last. The tables of the later ones in drop go there too: by
// their own ways down they would be gone before the guard is asked.
func (m *Migrator) guarded(dir fs.FS, drop map[int64]bool) (fs.FS, error) {
	guard := m.names.Expand(m.dialect, m.kind.guard)
	names, err := fs.Glob(dir, "*.sql")
	if err != nil {
		return nil, err
	}
	const down = "-- +goose Down\n"
	ways := ""
	out := fstest.MapFS{}
	for _, name := range slices.Backward(names) {
		text, err := fs.ReadFile(dir, name)
		if err != nil {
			return nil, err
		}
		version, err := goose.NumericComponent(name)
		if err != nil {
			return nil, err
		}
		up, way, found := strings.Cut(string(text), down)
		if !found {
			return nil, fmt.Errorf("migration %s: no Down marker", name)
		}
		body := up + down + "SELECT 1;\n" // goose wants a statement
		if version == 1 {
			body = up + down + guard + ways + way
		} else if drop[version] {
			ways += way
		}
		out[name] = &fstest.MapFile{Data: []byte(body)}
	}
	return out, nil
}
