package binlog

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"io"
	"regexp"
	"strings"
)

// statements finds the logged statements that make rows of one table visible.
//
// With binlog_format = MIXED or STATEMENT, an insert may be logged as its SQL text. It is
// recognized if it names the table. What its triggers insert is not in the log.
//
// An XA transaction is logged in two parts: its rows at XA PREPARE, and XA COMMIT later.
type statements struct {
	schema   string
	table    []byte         // in lower case
	insert   *regexp.Regexp // its group is the schema, if the statement names it
	prepared map[string]bool
}

// maxPrepared bounds the XA transactions that are remembered. A one-phase commit leaves its
// entry behind.
const maxPrepared = 1024

// xaStatement matches the text that both servers write, whatever the client has sent.
var xaStatement = regexp.MustCompile(`^XA (END|COMMIT|ROLLBACK) (X'[[:xdigit:]]*',X'[[:xdigit:]]*')`)

func newStatements(schema, table string) statements {
	const quote, verb = "[`\"]?", `(?i)\b(?:INSERT|REPLACE|IGNORE|(?:LOW|HIGH)_PRIORITY|INTO|INTO\s+TABLE)\b\s*`
	qualifier := "(" + quote + regexp.QuoteMeta(schema) + quote + `\s*\.\s*)?`
	return statements{
		schema: schema, table: bytes.ToLower([]byte(table)), prepared: map[string]bool{},
		insert: regexp.MustCompile(verb + qualifier + quote + regexp.QuoteMeta(table) + "[`\"\\s(]"),
	}
}

// inserts looks at the head of a query event. earlier says that its transaction has already
// inserted into the table.
func (s statements) inserts(kind byte, head []byte, earlier bool) bool {
	schema, text := cutQuery(kind, head)
	if xa := xaStatement.FindSubmatch(text); xa != nil {
		return s.commitsXA(string(xa[1]), string(xa[2]), earlier)
	}
	if !bytes.Contains(bytes.ToLower(text), s.table) { // much cheaper than the expression
		return false
	}
	match := s.insert.FindSubmatch(text)
	return match != nil && (len(match[1]) > 0 || strings.EqualFold(string(schema), s.schema))
}

func (s statements) commitsXA(verb, id string, inserted bool) bool {
	if verb != "END" {
		inserted = s.prepared[id]
		delete(s.prepared, id)
		return inserted && verb == "COMMIT"
	}
	if inserted {
		if len(s.prepared) >= maxPrepared {
			clear(s.prepared)
		}
		s.prepared[id] = true
	}
	return false
}

// cutQuery returns the session's default schema and the beginning of the statement. They
// follow a fixed part and the session's variables.
func cutQuery(kind byte, head []byte) (schema, text []byte) {
	const schemaLengthAt, variablesLengthAt = 8, 11
	fixed := 13
	if kind == eventLoadQuery {
		fixed = 26
	}
	if len(head) < fixed {
		return nil, nil
	}
	from := fixed + int(binary.LittleEndian.Uint16(head[variablesLengthAt:]))
	to := from + int(head[schemaLengthAt])
	if to >= len(head) {
		return nil, nil
	}
	schema, text = head[from:to], head[to+1:]
	if kind == eventQueryZipped {
		text = inflate(text)
	}
	return schema, text
}

// inflate unpacks the beginning of a statement that MariaDB has compressed. The low bits of
// the first byte count the bytes of a length, which zlib's data follows.
func inflate(packed []byte) []byte {
	if len(packed) == 0 {
		return nil
	}
	r, err := zlib.NewReader(bytes.NewReader(packed[min(1+int(packed[0]&7), len(packed)):]))
	if err != nil {
		return nil
	}
	text, _ := io.ReadAll(io.LimitReader(r, headBytes)) // the data may be cut off
	return text
}
