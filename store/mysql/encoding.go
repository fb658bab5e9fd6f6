package mysql

import (
	"context"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/branches"
	"github.com/postrider/postrider/store/internal/limits"
)

// Values of a statement. Numbers stand in it as they are, all others as
// hexadecimal literals: unlike a quoted text they mean the same under every
// sql_mode and every character set, and nothing in them can be read as SQL.
type (
	// bytesValue is compared and stored byte by byte: topics, keys.
	bytesValue string
	// textValue is a text in UTF-8.
	textValue string
	// rawSQL is part of the statement.
	rawSQL string
)

// bind puts values in place of the question marks of a statement.
func bind(query string, values ...any) string {
	var b strings.Builder
	b.Grow(len(query) + 32*len(values))
	for _, value := range values {
		before, after, _ := strings.Cut(query, "?")
		b.WriteString(before)
		query = after
		switch v := value.(type) {
		case int64:
			b.WriteString(strconv.FormatInt(v, 10))
		case int:
			b.WriteString(strconv.Itoa(v))
		case bytesValue:
			writeHex(&b, string(v))
		case textValue:
			b.WriteString("_utf8mb4 ")
			writeHex(&b, string(v))
		case rawSQL:
			b.WriteString(string(v))
		default:
			panic("mysql: a value of another type")
		}
	}
	b.WriteString(query)
	return b.String()
}

func writeHex(b *strings.Builder, s string) {
	var digits [512]byte
	b.Grow(2*len(s) + len("x''"))
	b.WriteString("x'")
	for ; s != ""; s = s[min(len(s), len(digits)/2):] {
		b.Write(hex.AppendEncode(digits[:0], []byte(s[:min(len(s), len(digits)/2)])))
	}
	b.WriteByte('\'')
}

// list joins n values, "NULL" for none: IN () is no SQL.
func list(n int, write func(b *strings.Builder, i int)) rawSQL {
	if n == 0 {
		return "NULL"
	}
	var b strings.Builder
	for i := range n {
		if i > 0 {
			b.WriteByte(',')
		}
		write(&b, i)
	}
	return rawSQL(b.String())
}

func intList(ids []int64) rawSQL {
	return list(len(ids), func(b *strings.Builder, i int) { b.WriteString(strconv.FormatInt(ids[i], 10)) })
}

// bytesList is a list of topics or keys. Without any it holds the empty text, which no
// topic is: nothing at all is NOT IN (NULL).
func bytesList(values []string) rawSQL {
	if len(values) == 0 {
		return "''"
	}
	return list(len(values), func(b *strings.Builder, i int) { writeHex(b, values[i]) })
}

// inLanes is the condition for rows of these lanes, which outbox_hot can judge
// without the row; "" for all.
func inLanes(lanes *driver.Lanes) rawSQL {
	if hasAllLanes(lanes) {
		return ""
	}
	all := lanes.List()
	return "AND o.lane IN (" + list(len(all), func(b *strings.Builder, i int) { b.WriteString(strconv.Itoa(int(all[i]))) }) + ")"
}

// decoder reads the columns of rowColumns. Neighbours mostly share topic, type and
// content type, so they share the texts too.
type decoder struct {
	topic, typ, contentType string
	room                    []byte
	rowBytes                int64 // of storeapi.Limits
}

func newDecoder(ctx context.Context) decoder {
	return decoder{rowBytes: storeapi.LimitsOf(ctx).RowBytes}
}

// chunk is how much the decoder takes at once for small payloads. A row keeps the
// whole of it in memory, hence not more.
const chunk = 16 << 10

func (d *decoder) row(v row, r *storeapi.Row) error {
	id, err := outbox.ParseID(string(v[1].([]byte)))
	if err != nil {
		return fmt.Errorf("event id of row %d: %w", integer(v[0]), errResult)
	}
	r.ID, r.EventID, r.Generation = storeapi.IntID(integer(v[0])), id, int(integer(v[2]))
	r.Topic, r.Key.Key = again(&d.topic, v[3]), text(v[4])
	r.Digest = branches.Digest(r.Topic)
	r.Type, r.SchemaVersion, r.SubjectVersion = again(&d.typ, v[5]), int(integer(v[6])), integer(v[7])
	r.Payload = d.payload(v[8])
	headers, _ := v[10].([]byte)
	r.ContentType = again(&d.contentType, v[9])
	r.Headers, r.Flaw = limits.Headers(headers, limits.NullAsWord)
	r.Created, r.Queued, r.Available = moment(v[11]), moment(v[12]), moment(v[13])
	r.Attempts, r.LastError = int(integer(v[14])), text(v[15])
	r.Failures = storeapi.DecodeFailures(r.LastError, text(v[16]))
	limits.Unload(r, integer(v[17]), d.rowBytes)
	return nil
}

// payload copies a payload out of the connection's buffer; NULL is a tombstone.
func (d *decoder) payload(v any) []byte {
	b, ok := v.([]byte)
	if !ok {
		return nil
	}
	if len(b) == 0 || len(b) > chunk/4 { // an empty slice of a nil room would be a tombstone
		return append(make([]byte, 0, len(b)), b...)
	}
	if cap(d.room)-len(d.room) < len(b) {
		d.room = make([]byte, 0, chunk)
	}
	at := len(d.room)
	d.room = append(d.room, b...)
	return d.room[at:len(d.room):len(d.room)] // without room: an append must not reach the next row
}

// again returns the same text as the last time where it is equal.
func again(last *string, v any) string {
	b, _ := v.([]byte)
	if string(b) != *last {
		*last = string(b)
	}
	return *last
}

// text is "" for NULL.
func text(v any) string {
	b, _ := v.([]byte)
	return string(b)
}

// integer is 0 for NULL.
func integer(v any) int64 {
	n, _ := v.(int64)
	return n
}

func isTrue(v any) bool { return integer(v) != 0 }

// moment reads "2006-01-02 15:04:05.000000" in UTC; NULL is the zero time.
func moment(v any) time.Time {
	b, _ := v.([]byte)
	if len(b) < 19 {
		return time.Time{}
	}
	number := func(from, to int) (n int) {
		for _, c := range b[from:to] {
			n = n*10 + int(c-'0')
		}
		return n
	}
	nanos := 0
	if len(b) == 26 {
		nanos = number(20, 26) * 1000
	}
	return time.Date(number(0, 4), time.Month(number(5, 7)), number(8, 10), number(11, 13), number(14, 16), number(17, 19), nanos, time.UTC)
}

// within makes a statement with rowColumns keep to the limits of ctx.
func within(ctx context.Context, query string) string {
	return strings.ReplaceAll(query, noLimit, strconv.FormatInt(storeapi.LimitsOf(ctx).RowBytes, 10))
}
