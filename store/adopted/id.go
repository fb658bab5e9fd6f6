package adopted

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// # Row ids
//
// The relay names a row by 128 bits, a [relay.RowID]. The database names it by a text, the
// raw id. Integers and uuids convert both ways. Any other id, and a composite key, is
// hashed: its RowID is the first half of the SHA-256 of the raw id.
//
// The raw id of a composite key is its parts joined by slashes. A slash or a percent sign
// inside a part is percent-encoded, and a time is its microseconds since 1970.
//
// An index finds a uuid that is kept as text only by that very text. So statements ask for
// the four usual spellings: upper or lower case, with hyphens or without. Any other
// spelling, and any hashed id, is remembered when its row is read, which is before anybody
// can name it.

// rowIDs converts between the two names of a table's rows.
type rowIDs struct {
	key      []column // one column, or those of a composite key
	anywhere bool     // any column may hold a text, as in SQLite
	known    *spellings
	exact    map[relay.RowID]string // raw ids that stand in place of all other spellings
}

func (r rowIDs) composite() bool { return len(r.key) > 1 }
func (r rowIDs) integers() bool  { return !r.composite() && r.key[0].kind == kindInt }

// hashable reports whether the table may have ids that are neither integers nor uuids.
func (r rowIDs) hashable() bool {
	return r.composite() || r.key[0].kind == kindText || r.key[0].kind == kindBytes
}

// texts reports whether uuids may be kept as texts.
func (r rowIDs) texts() bool {
	return !r.composite() && !r.integers() && (r.key[0].kind == kindText || r.anywhere)
}

// hashed reports whether the RowID of a raw id is its hash.
func (r rowIDs) hashed(raw string) bool {
	if r.composite() || !r.hashable() {
		return r.composite()
	}
	_, isUUID := parseUUID(raw)
	return !isUUID
}

// parse converts a raw id, and remembers it if spell could not make it again.
func (r rowIDs) parse(raw string) (relay.RowID, bool) {
	if r.integers() {
		n, err := strconv.ParseInt(raw, 10, 64)
		return relay.IntID(n), err == nil
	}
	if r.hashed(raw) {
		sum := sha256.Sum256([]byte(raw))
		id := rowIDOf(outbox.ID(sum[:16]))
		if !r.wellFormed(raw) {
			return id, false
		}
		r.known.note(id, spelling{raw, true})
		return id, true
	}
	u, ok := parseUUID(raw)
	if ok && r.texts() && !slices.Contains(usualSpellings(u), raw) {
		r.known.note(rowIDOf(u), spelling{raw, false})
	}
	return rowIDOf(u), ok
}

// wellFormed reports whether each part of a raw id is a value of its column. A raw id that
// an operator typed will stand in a statement.
func (r rowIDs) wellFormed(raw string) bool {
	parts := r.split(raw)
	if len(parts) != len(r.key) || !utf8.ValidString(raw) || strings.ContainsRune(raw, 0) {
		return false
	}
	for i, c := range r.key {
		ok := true
		switch {
		case c.kind == kindInt || isTime(c.kind):
			ok = isInteger(parts[i])
		case c.kind == kindUUID:
			_, ok = parseUUID(parts[i])
		case c.kind == kindBytes && !r.anywhere:
			_, err := hex.DecodeString(parts[i])
			ok = err == nil
		}
		if !ok {
			return false
		}
	}
	return true
}

func (r rowIDs) split(raw string) []string {
	if !r.composite() {
		return []string{raw}
	}
	return mapped(strings.Split(raw, "/"), func(part string) string {
		return strings.ReplaceAll(strings.ReplaceAll(part, "%2F", "/"), "%25", "%")
	})
}

// values are the parts of a raw id as a dialect's list takes them.
func (r rowIDs) values(raw string) []string {
	parts := r.split(raw)
	for i, c := range r.key {
		if isTime(c.kind) {
			micros, _ := strconv.ParseInt(parts[i], 10, 64) // parse has seen it
			parts[i] = listedTime(time.UnixMicro(micros))
		}
	}
	return parts
}

func listedTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000000Z") }

// sortKey is a text whose bytes order hashed ids as their columns do.
func (r rowIDs) sortKey(raw string) string {
	parts := r.split(raw)
	for i, c := range r.key[:min(len(r.key), len(parts))] {
		if n, err := strconv.ParseInt(parts[i], 10, 64); err == nil && !c.character && c.kind != kindBytes {
			parts[i] = fmt.Sprintf("%016x", uint64(n)^1<<63)
		}
	}
	return strings.Join(parts, "\x00")
}

// spell returns the raw ids under which a row may stand in the table. It returns none for
// a composite key that is not remembered.
func (r rowIDs) spell(id relay.RowID) []string {
	if r.integers() {
		return []string{strconv.FormatInt(id.Int(), 10)}
	}
	if raw, ok := r.exact[id]; ok {
		return []string{raw}
	}
	u := eventIDOf(id)
	if !r.hashable() {
		return []string{u.String()}
	}
	remembered, ok := r.known.of(id)
	switch {
	case ok && remembered.hashed:
		return []string{remembered.raw}
	case r.composite(), !r.anywhere && r.key[0].kind == kindText && !r.key[0].character:
		return nil
	case !r.texts():
		return []string{strings.ToUpper(hex.EncodeToString(u[:]))}
	case ok:
		return append(usualSpellings(u), remembered.raw)
	}
	return usualSpellings(u)
}

func (r rowIDs) spellAll(ids []relay.RowID) []string {
	all := make([]string, 0, len(ids))
	for _, id := range ids {
		all = append(all, r.spell(id)...)
	}
	return all
}

// written returns an id as its writer gave it: bytes that are printable ASCII are a text.
func (r rowIDs) written(raw string) string {
	if b, err := hex.DecodeString(raw); err == nil && r.key[0].kind == kindBytes &&
		!slices.ContainsFunc(b, func(c byte) bool { return c <= ' ' || c > '~' }) {
		return string(b)
	}
	return raw
}

func rowIDOf(u outbox.ID) relay.RowID {
	return relay.RowID{Hi: binary.BigEndian.Uint64(u[:8]), Lo: binary.BigEndian.Uint64(u[8:])}
}

func eventIDOf(id relay.RowID) (u outbox.ID) {
	binary.BigEndian.PutUint64(u[:8], id.Hi)
	binary.BigEndian.PutUint64(u[8:], id.Lo)
	return u
}

// parseUUID reads 32 hexadecimal digits in either case, with hyphens or without.
func parseUUID(text string) (id outbox.ID, ok bool) {
	b, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	if err != nil || len(b) != len(id) {
		return id, false
	}
	return outbox.ID(b), true
}

// looksLikeUUID reports whether a text of 32 digits has no hyphens, or those of a uuid.
func looksLikeUUID(text string) bool {
	return len(text) == 32 || len(text) == 36 && text[8] == '-' && text[13] == '-' && text[18] == '-' && text[23] == '-'
}

func usualSpellings(u outbox.ID) []string {
	text, bare := u.String(), hex.EncodeToString(u[:])
	return []string{text, strings.ToUpper(text), bare, strings.ToUpper(bare)}
}

// spellings are the remembered raw ids, in two generations, so that they take bounded
// memory. Each fetch asks for those of the rows in flight, which keeps them young. To
// forget one of a row in flight costs a duplicate: it is read again.
type spellings struct {
	mu         sync.Mutex
	young, old map[relay.RowID]spelling
}

type spelling struct {
	raw    string
	hashed bool
}

// keptSpellings is the size of a generation: several times what a relay has in flight.
const keptSpellings = 1 << 16

func (s *spellings) note(id relay.RowID, sp spelling) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.add(id, sp)
}

func (s *spellings) add(id relay.RowID, sp spelling) {
	if s.young == nil || len(s.young) >= keptSpellings {
		s.young, s.old = map[relay.RowID]spelling{}, s.young
	}
	s.young[id] = sp
}

func (s *spellings) of(id relay.RowID) (sp spelling, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sp, ok = s.young[id]; ok {
		return sp, true
	}
	if sp, ok = s.old[id]; ok {
		s.add(id, sp)
	}
	return sp, ok
}
