package adopted

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/limits"
)

// extent says how much of a row a statement reads.
type extent struct {
	whole      bool  // also a payload above inlineBytes
	allHeaders bool  // also headers that are too large or too deep to be sent
	most       int64 // no part that is larger
}

// everything reads rows whole, whatever their size.
var everything = extent{whole: true, allHeaders: true, most: math.MaxInt64}

// forCopy reads all that a copy needs, except a payload that the server can copy by itself.
var forCopy = extent{allHeaders: true, most: math.MaxInt64}

// inline reads small payloads, and the other parts within the limits of ctx.
func inline(ctx context.Context) extent { return extent{most: relay.LimitsOf(ctx).RowBytes} }

// part is an expression for a payload, a type or headers, with expressions for its size.
type part struct {
	expr  string
	kind  kind
	guess string // cheap, and NULL for a tombstone; "0" for a constant
	path  bool   // it is taken out of a document, whose size the guess is
}

// valuePart is a column, a constant or a template of the mapping, as a text.
func (sh *shape) valuePart(text string) part {
	v, _ := parseValue(text) // Validate has seen it
	p := part{expr: sh.value(text), kind: kindText}
	var sizes []string
	for _, piece := range v {
		k := kindText
		if piece.path != nil {
			p.path, k = true, sh.column(piece.column).kind
		}
		if piece.column != "" {
			sizes = append(sizes, sh.sizeOf(piece.column, k))
		}
	}
	if p.guess = strings.Join(sizes, " + "); p.guess == "" {
		p.guess = "0"
	}
	return p
}

// objectPart is a JSON object of columns.
func (sh *shape) objectPart(names []string) part {
	sizes := mapped(names, func(name string) string { return sh.sizeOf(name, kindText) })
	return part{expr: sh.s.d.object(sh.columns(names)), kind: kindText, guess: strings.Join(sizes, " + ")}
}

func (sh *shape) sizeOf(name string, k kind) string {
	return "coalesce(" + sh.s.d.size(sh.ref(name), k) + ", 0)"
}

// guessed reports whether the guess will do as a part's length. Measuring loads the value,
// and SQLite would load it into this process.
func (sh *shape) guessed(p part) bool {
	return p.kind == kindLarge || !sh.s.d.compressedSizes && !p.path
}

// measure returns SQL for the length of value, which is the content of p. Where the database
// runs in this process, a huge document is not parsed: its size counts as the length.
func (sh *shape) measure(p part, value string, limit int64) string {
	length := sh.s.d.Length.Of(value)
	if !sh.s.d.inProcess {
		return length
	}
	return "CASE WHEN " + p.guess + " > " + strconv.FormatInt(limits.RewritableUnder(limit), 10) + " THEN " + p.guess + " ELSE " + length + " END"
}

// hasPayload is the condition that a document has something at the payload's path. A huge
// document in this process passes unparsed. If a limit admits it, loadAll checks the path.
func (sh *shape) hasPayload(p piece) string {
	has := sh.path(p) + " IS NOT NULL"
	if !sh.s.d.inProcess {
		return has
	}
	return "CASE WHEN " + sh.sizeOf(p.column, kindText) + " > " + strconv.FormatInt(limits.RewritableUnder(0), 10) + " THEN 1 ELSE " + has + " END"
}

const (
	// bestCompression is about the most that PostgreSQL's lz4 shrinks a value by.
	bestCompression = 256
	// ordinaryBytes is a compressed size that is never measured. It expands to at most 16 MiB.
	ordinaryBytes = 64 << 10
)

// unmeasured returns the guessed size up to which a part is read without measuring it, since
// measuring evaluates it twice more. If such a part exceeds the limit after all, scan drops
// it before it reads the next row.
func (sh *shape) unmeasured(limit int64) int64 {
	if sh.s.d.compressedSizes {
		return max(limit/bestCompression, ordinaryBytes)
	}
	return limit
}

// bounded returns the columns for a part that comes along with its row: the part, empty if
// it exceeds the limit, and its length, 0 if it is small at a guess.
func (sh *shape) bounded(p part, e extent) (value, length string) {
	if p.guess == "0" || e.most == math.MaxInt64 {
		return p.expr, "0"
	}
	if length = p.guess; !sh.guessed(p) {
		length = "CASE WHEN " + p.guess + " > " + strconv.FormatInt(sh.unmeasured(e.most), 10) + " THEN " + sh.measure(p, p.expr, e.most) + " ELSE 0 END"
	}
	length = "coalesce(" + length + ", 0)"
	return "CASE WHEN " + length + " <= " + strconv.FormatInt(e.most, 10) + " THEN " + p.expr + " ELSE '' END", length
}

// boundedColumns are the type and the headerParts, each followed by its length.
func (sh *shape) boundedColumns(e extent) (columns []string) {
	for _, p := range slices.Concat([]part{sh.valuePart(sh.s.cfg.Mapping.Type)}, sh.headerParts()) {
		value, length := sh.bounded(p, e)
		columns = append(columns, value, length)
	}
	return columns
}

// unload marks a row whose largest part exceeds the limit, and reports whether it did. Such
// a row has no digest, and nothing more is loaded for it.
func (f *found) unload(largest, limit int64) bool {
	if !limits.Unload(&f.Row, largest, limit) {
		return false
	}
	f.size, f.about = 0, nil
	return true
}

// longestWait is how far ahead a retry may lie before it counts as due. The lease of a
// competing claim is such a retry, and must never count as due.
func (sh *shape) longestWait(ctx context.Context) time.Duration {
	longest := relay.LimitsOf(ctx).LongestWait
	if sh.claimLock() == "" {
		return max(longest, 4*sh.s.cfg.PublishTimeout)
	}
	return longest
}
