package postgres

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/store/internal/branches"
	"github.com/postrider/postrider/store/internal/limits"
)

// param is a statement's parameter in the binary format of its type; a nil value
// is NULL. Made by hand: an array of 12,000 ids per fetch through reflection
// costs more than the query.
type param struct {
	oid   uint32
	value []byte
}

func boolParam(v bool) param {
	if v {
		return param{pgtype.BoolOID, []byte{1}}
	}
	return param{pgtype.BoolOID, []byte{0}}
}

func int8Param(v int64) param {
	return param{pgtype.Int8OID, binary.BigEndian.AppendUint64(nil, uint64(v))}
}

func textParam(v string) param { return param{pgtype.TextOID, append([]byte{}, v...)} }

func byteaParam(v []byte) param { return param{pgtype.ByteaOID, append([]byte{}, v...)} }

// arrayHeader begins a one-dimensional array of n elements.
func arrayHeader(b []byte, n int, element uint32) []byte {
	if n == 0 {
		b = binary.BigEndian.AppendUint32(b, 0)
		b = binary.BigEndian.AppendUint32(b, 0)
		return binary.BigEndian.AppendUint32(b, element)
	}
	b = binary.BigEndian.AppendUint32(b, 1) // dimensions
	b = binary.BigEndian.AppendUint32(b, 0) // no NULL inside
	b = binary.BigEndian.AppendUint32(b, element)
	b = binary.BigEndian.AppendUint32(b, uint32(n))
	return binary.BigEndian.AppendUint32(b, 1) // lower bound
}

// int8Array makes a bigint[] of n values.
func int8Array(n int, at func(int) int64) param {
	b := arrayHeader(make([]byte, 0, 20+12*n), n, pgtype.Int8OID)
	for i := range n {
		b = binary.BigEndian.AppendUint32(b, 8)
		b = binary.BigEndian.AppendUint64(b, uint64(at(i)))
	}
	return param{pgtype.Int8ArrayOID, b}
}

func int4Array(n int, at func(int) int32) param {
	b := arrayHeader(make([]byte, 0, 20+8*n), n, pgtype.Int4OID)
	for i := range n {
		b = binary.BigEndian.AppendUint32(b, 4)
		b = binary.BigEndian.AppendUint32(b, uint32(at(i)))
	}
	return param{pgtype.Int4ArrayOID, b}
}

func boolArray(n int, at func(int) bool) param {
	b := arrayHeader(make([]byte, 0, 20+5*n), n, pgtype.BoolOID)
	for i := range n {
		b = binary.BigEndian.AppendUint32(b, 1)
		if at(i) {
			b = append(b, 1)
		} else {
			b = append(b, 0)
		}
	}
	return param{pgtype.BoolArrayOID, b}
}

func uuidArray(n int, at func(int) [16]byte) param {
	b := arrayHeader(make([]byte, 0, 20+20*n), n, pgtype.UUIDOID)
	for i := range n {
		id := at(i)
		b = binary.BigEndian.AppendUint32(b, 16)
		b = append(b, id[:]...)
	}
	return param{pgtype.UUIDArrayOID, b}
}

func textArray(n int, at func(int) string) param {
	b := arrayHeader(make([]byte, 0, 20+32*n), n, pgtype.TextOID)
	for i := range n {
		s := at(i)
		b = binary.BigEndian.AppendUint32(b, uint32(len(s)))
		b = append(b, s...)
	}
	return param{pgtype.TextArrayOID, b}
}

func texts(list []string) param {
	return textArray(len(list), func(i int) string { return list[i] })
}

func float8Param(v float64) param {
	return param{pgtype.Float8OID, binary.BigEndian.AppendUint64(nil, math.Float64bits(v))}
}

func int4Param(v int32) param {
	return param{pgtype.Int4OID, binary.BigEndian.AppendUint32(nil, uint32(v))}
}

// decoder makes rows out of binary results.
//
// It allocates little per row: topic, type and content type repeat, so one
// string serves a whole batch, and small payloads share chunks. A chunk is
// small, because one event that waits for hours keeps its whole chunk alive and
// the relay counts only the event.
type decoder struct {
	strings map[string]string
	chunk   []byte
	// converted says that the server stores texts in another encoding than UTF-8.
	converted bool
}

const (
	chunkSize = 8 << 10
	chunkMax  = 2 << 10 // larger payloads are allocated by themselves
)

var errResult = errors.New("result not as expected")

// row decodes the columns of rowColumns, and the one that sentColumns has behind them.
func (d *decoder) row(v [][]byte, r *storeapi.Row) error {
	if len(v) < 17 || len(v[0]) != 8 || len(v[1]) != 16 || len(v[2]) != 4 {
		return fmt.Errorf("event row: %w", errResult)
	}
	r.ID = storeapi.IntID(int64(binary.BigEndian.Uint64(v[0])))
	copy(r.EventID[:], v[1])
	r.Generation = int(int32(binary.BigEndian.Uint32(v[2])))
	r.Topic = d.intern(v[3])
	r.Digest = branches.Digest(r.Topic)
	r.Key.Key = string(v[4])
	r.Type = d.intern(v[5])
	r.SchemaVersion = int(int4Value(v[6]))
	r.SubjectVersion = int8Value(v[7])
	r.Payload = d.bytes(v[8])
	r.ContentType = d.intern(v[9])
	if r.Flaw = d.flaw(r.Key, v[10]); r.Flaw == "" && len(v[10]) > 0 { // jsonb in binary is a version byte, then JSON
		r.Headers, r.Flaw = limits.Headers(v[10][1:], limits.NullAsEmpty)
	}
	r.Unholdable = r.Flaw != "" && len(r.Topic)+len(r.Key.Key) > maxIndexedBytes
	r.Created = timestamp(v[11])
	r.Queued = timestamp(v[12])
	r.Available = timestamp(v[13])
	r.Attempts = int(int4Value(v[14]))
	r.LastError = string(v[15])
	r.Failures = storeapi.DecodeFailures(r.LastError, string(v[16]))
	if len(v) > 17 {
		r.Unloaded = int64(int4Value(v[17]))
	}
	return nil
}

// intern returns b as a string, the same one for the same bytes.
func (d *decoder) intern(b []byte) string {
	if len(b) == 0 {
		return ""
	}
	if s, ok := d.strings[string(b)]; ok {
		return s
	}
	if d.strings == nil {
		d.strings = make(map[string]string)
	}
	s := string(b)
	if len(d.strings) < 1000 { // types made of ids must not fill memory
		d.strings[s] = s
	}
	return s
}

// bytes copies b, which is pgx's buffer. nil stays nil: it is a tombstone.
func (d *decoder) bytes(b []byte) []byte {
	if b == nil {
		return nil
	}
	if len(b) == 0 || len(b) > chunkMax {
		return append([]byte{}, b...) // an empty payload is not nil
	}
	if len(b) > cap(d.chunk)-len(d.chunk) {
		d.chunk = make([]byte, 0, chunkSize)
	}
	at := len(d.chunk)
	d.chunk = append(d.chunk, b...)
	return d.chunk[at:len(d.chunk):len(d.chunk)]
}

// timestamp decodes microseconds since 2000. infinity and -infinity become the
// ends of what a time.Time can be compared with.
func timestamp(b []byte) time.Time {
	if len(b) != 8 {
		return time.Time{}
	}
	const epoch = 946684800
	us := int64(binary.BigEndian.Uint64(b))
	switch us {
	case math.MaxInt64:
		return time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
	case math.MinInt64:
		return time.Date(1, 1, 2, 0, 0, 0, 0, time.UTC)
	}
	seconds, rest := us/1e6, us%1e6
	return time.Unix(epoch+seconds, rest*1000).UTC()
}

func int8Value(b []byte) int64 {
	if len(b) != 8 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(b))
}

func int4Value(b []byte) int32 {
	if len(b) != 4 {
		return 0
	}
	return int32(binary.BigEndian.Uint32(b))
}

func boolValue(b []byte) bool { return len(b) == 1 && b[0] != 0 }

func textValue(b []byte) string { return string(b) }

// readOne returns a reader that decodes the first column of a row into a variable.
func readOne[T any](into *T, decode func([]byte) T) func([][]byte) error {
	return func(v [][]byte) error {
		*into = decode(v[0])
		return nil
	}
}

// readAll returns a reader that decodes the first column of each row, and appends it to a list.
func readAll[T any](into *[]T, decode func([]byte) T) func([][]byte) error {
	return func(v [][]byte) error {
		*into = append(*into, decode(v[0]))
		return nil
	}
}
