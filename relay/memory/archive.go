package memory

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
)

// Archive implements [storeapi.Archiver].
func (s *Store) Archive() storeapi.Archive { return archive{s} }

type archive struct{ s *Store }

func (a archive) Update(ctx context.Context, broker string, change func(string, time.Time) string) error {
	return exec(ctx, a.s, "Update", func() error {
		next := map[string]string{} // a backup may share the old map
		maps.Copy(next, a.s.tables.checkpoints)
		next[broker] = change(next[broker], time.Now())
		a.s.tables.checkpoints = next
		return nil
	})
}

func (archive) Position(storeapi.Ref) int64 { return 0 }

func (a archive) Recall(ctx context.Context, q storeapi.RecallQuery, each func(storeapi.Row) error) (missing string, _ error) {
	rows, err := call(ctx, a.s, "Recall", func() (rows []storeapi.Row, _ error) {
		if kept := a.s.cfg.Retention; kept > 0 && time.Since(q.Since) > kept {
			missing = "they are older than the retention"
		}
		turn := func(d Delivered) operate.Turn { return operate.Event{First: d.first}.Turn() }
		for _, d := range slices.SortedFunc(slices.Values(a.s.tables.delivered), func(a, b Delivered) int { return turn(a).Compare(turn(b)) }) {
			switch {
			case d.At.Before(q.Since) || d.At.After(q.Until) || d.LastError == storeapi.DroppedNote || !q.Topic(d.Topic):
			case slices.Contains(a.s.tables.erased, d.Ref):
				missing = "the history does not have their payloads"
			default:
				rows = append(rows, (&record{Row: d.Row}).copy())
			}
		}
		return rows, nil
	})
	for i := 0; err == nil && i < len(rows); i++ {
		err = each(rows[i])
	}
	return missing, err
}

// Checkpoints implements [operate.Checkpoints].
func (m monitor) Checkpoints(ctx context.Context) (map[string]string, error) {
	return call(ctx, m.s, "Checkpoints", func() (map[string]string, error) { return maps.Clone(m.s.tables.checkpoints), nil })
}

// UpdateCheckpoint implements [operate.Checkpoints].
func (m monitor) UpdateCheckpoint(ctx context.Context, broker string, change func(string, time.Time) string) error {
	return archive(m).Update(ctx, broker, change)
}
