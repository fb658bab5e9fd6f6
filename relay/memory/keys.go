package memory

import (
	"maps"
	"slices"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// readBytes bounds the payloads of one ReadKeys.
const readBytes = 16 << 20

// budget is what is left of readBytes. The first row always fits.
type budget struct {
	used int
	rows int
}

func (b *budget) fits(r storeapi.Row) bool {
	if b.rows > 0 && b.used+len(r.Payload) > readBytes {
		return false
	}
	b.rows++
	b.used += len(r.Payload)
	return true
}

// readKeys reads closed keys from one snapshot.
func (t *tables) readKeys(keys []storeapi.Key, limit int, v view) []storeapi.KeyRead {
	out := make([]storeapi.KeyRead, len(keys))
	rows := make(map[storeapi.Key][]*record, len(keys))
	for _, k := range keys {
		rows[k] = nil
	}
	for _, r := range t.rows {
		if earlier, asked := rows[r.Row.Key]; asked {
			rows[r.Row.Key] = append(earlier, r)
		}
	}
	var b budget
	for i, k := range keys {
		if k.Key == "" {
			out[i] = readKeyless(k, rows[k], limit, v, &b)
		} else {
			out[i] = readKey(k, rows[k], limit, v, &b)
		}
	}
	return out
}

// readKey reads a closed key. Its rows are cut
//
//   - before its lowest row that is not held: that row has an earlier id and
//     must be marked and read first;
//   - before a later row that waits by itself: a transaction with lower ids
//     committed after that row had failed.
func readKey(k storeapi.Key, rows []*record, limit int, v view, b *budget) storeapi.KeyRead {
	out := storeapi.KeyRead{Key: k, Open: true}
	cut := false
	for _, r := range rows {
		if r.ready() {
			cut = true
		}
		if r.held == "" {
			continue
		}
		first := out.Open
		out.Open = false
		switch {
		case r.waits(v):
			if first {
				out.Blocked, out.Wait = r.held == storeapi.HeldBlocked, r.wait(v)
			}
			return out
		case cut || len(out.Rows) >= limit || !b.fits(r.within(v)):
			out.More = true
			return out
		case first:
			out.Behind = r.held == storeapi.HeldBehind
		}
		out.Rows = append(out.Rows, r.load(v))
	}
	return out
}

// readKeyless reads the held rows without a key, each on its own: those whose
// turn has come.
func readKeyless(k storeapi.Key, rows []*record, limit int, v view, b *budget) storeapi.KeyRead {
	out := storeapi.KeyRead{Key: k, Open: true, Blocked: true}
	for _, r := range rows {
		if r.held == "" {
			continue
		}
		out.Open = false
		if r.held != storeapi.HeldBlocked {
			out.Blocked = false
		}
		switch {
		case r.waits(v):
			if r.held != storeapi.HeldBlocked {
				out.Wait = sooner(out.Wait, r.wait(v))
			}
		case len(out.Rows) >= limit || !b.fits(r.within(v)):
			out.More = true
		default:
			out.Rows = append(out.Rows, r.load(v))
		}
	}
	if out.Open {
		out.Blocked = false
	}
	if len(out.Rows) > 0 {
		out.Wait = 0
	}
	return out
}

// orphans looks at up to limit closed keys after the given one. It returns those
// that could be read now, and the last that it looked at if there are more.
func (t *tables) orphans(after storeapi.Key, limit int, v view) (keys []storeapi.Key, next storeapi.Key) {
	found := map[storeapi.Key]bool{}
	for k, r := range t.heads() {
		found[k] = !r.waits(v)
	}
	for _, r := range t.rows {
		if r.Row.Key.Key == "" && r.held != "" {
			found[r.Row.Key] = found[r.Row.Key] || !r.waits(v)
		}
	}
	maps.DeleteFunc(found, func(k storeapi.Key, _ bool) bool { return compareKeys(k, after) <= 0 })
	looked := slices.SortedFunc(maps.Keys(found), compareKeys)
	if len(looked) > limit {
		looked = looked[:limit]
		next = looked[limit-1]
	}
	for _, k := range looked {
		if found[k] {
			keys = append(keys, k)
		}
	}
	return keys, next
}
