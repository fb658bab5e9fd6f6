package binlog

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"strings"
	"testing"
)

// A table of INT, VARCHAR(9), DATETIME(6) and JSON, and an insert of one row.
const (
	someColumns = "\x04\x03\x0f\x12\xf5" + "\x04\x09\x00\x06\x04"
	someObject  = "\x00\x01\x00\x0e\x00\x0b\x00\x01\x00\x0c\x0c\x00a\x01b"
	someRow     = "\x00" + "\x07\x00\x00\x00" + "\x01k" + "\x99\xb2\xbb\x7e\xfb\x00\x00\x01" + "\x0f\x00\x00\x00" + someObject
	someInsert  = "\x00\x00\x02\x00\x04\xff" + someRow
)

// decoded returns the rows that a transaction of these events gives, and counts the mere reports.
func decoded(columns string, events ...string) (rows []string, reports int) {
	described := event(eventTableMap, tableMap("id0001", "shop", "outbox")[eventHeader:]+columns)
	stream := append(wire(described), wire(append(events, event(eventXID, ""))...)...)
	_ = read(bytes.NewReader(stream), Dump{ // it ends with the stream
		Schema: "shop", Table: "outbox", Alive: func() error { return nil }, Inserted: func() { reports++ },
		Rows: Rows{Count: 3, Bytes: 1000, Logged: func(t Transaction) {
			for _, values := range t.Rows {
				var texts []string
				for i, b := range values {
					value, _ := Text(t.Types[i], b)
					text, _ := value.([]byte)
					texts = append(texts, string(text))
				}
				rows = append(rows, strings.Join(texts, "|"))
			}
		}},
	})
	return rows, reports
}

func TestRows_AreDecodedOrMerelyReported(t *testing.T) {
	insert, withChecksums := event(eventWriteRows, "id0001"+someInsert), event(eventFormat, "version\x01crc4")
	wrong := event(eventWriteRows, "id0001"+someInsert+"crc4")
	summed := []byte(strings.TrimSuffix(wrong, "crc4"))
	summed = binary.LittleEndian.AppendUint32(summed, crc32.ChecksumIEEE(summed))
	for name, c := range map[string]struct {
		events []string
		rows   int
	}{
		"plain":                  {[]string{insert}, 1},
		"a checksum":             {[]string{withChecksums, string(summed)}, 1},
		"compressed":             {[]string{withChecksums, compressed(t, insert)}, 1},
		"another table's update": {[]string{insert, event(changeEvents[0], "id0002")}, 1},
		"a wrong checksum":       {[]string{withChecksums, wrong}, 0},
		"a cut row":              {[]string{event(eventWriteRows, "id0001"+someInsert[:20])}, 0},
		"too many rows":          {[]string{event(eventWriteRows, "id0001"+someInsert+strings.Repeat("\xff", 30))}, 0},
		"a logged rollback":      {[]string{insert, query("shop", "ROLLBACK TO `s`"), insert}, 0},
		"a stored function":      {[]string{insert, query("shop", "SELECT f()")}, 0},
		"no commit":              {[]string{insert, event(eventGTID, "")}, 0},
	} {
		rows, reports := decoded(someColumns, c.events...)
		if strings.Join(rows, "") != strings.Repeat(`|k|2024-02-29 23:59:59.000001|{"a":"b"}`, c.rows) || reports != 1-c.rows {
			t.Errorf("%s: the rows %q and %d reports", name, rows, reports)
		}
	}
}

func FuzzRows(f *testing.F) {
	f.Add(someColumns, someInsert, false)
	f.Add(someColumns, "\x00\x00\x04\xff\x81\x01x\x9c\xfb\x0f\x00\x01\x00\x01\x00", true)
	f.Fuzz(func(t *testing.T, columns, insert string, zipped bool) {
		kind := map[bool]byte{false: eventWriteRows, true: eventWriteRowsZippedV1}[zipped]
		if rows, reports := decoded(columns, event(kind, "id0001"+insert)); min(len(rows), 1)+reports != 1 {
			t.Errorf("%d rows and %d reports", len(rows), reports)
		}
	})
}

func FuzzObjectOfStrings(f *testing.F) {
	f.Add([]byte(someObject))
	f.Fuzz(func(t *testing.T, b []byte) {
		if text, ok := objectOfStrings(b); ok && (!json.Valid(text) || len(text) > 7*len(b)) {
			t.Errorf("rendered as %q", text)
		}
	})
}
