package binlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/postrider/postrider/internal/test/leaktest"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

func event(kind byte, body string) string {
	header := make([]byte, eventHeader)
	header[typeAt] = kind
	binary.LittleEndian.PutUint32(header[sizeAt:], uint32(eventHeader+len(body)))
	return string(header) + body
}

func tableMap(id, schema, table string) string {
	return event(eventTableMap, id+"\x00\x00"+string(rune(len(schema)))+schema+"\x00"+string(rune(len(table)))+table+"\x00")
}

func query(schema, text string) string {
	return event(eventQuery, "\x00\x00\x00\x00\x00\x00\x00\x00"+string(rune(len(schema)))+"\x00\x00\x00\x00"+schema+"\x00"+text)
}

func compressed(t testing.TB, events string) string {
	w, err := zstd.NewWriter(nil, zstd.WithWindowSize(1<<20), zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	packed := w.EncodeAll([]byte(events), nil)
	size := binary.LittleEndian.AppendUint64([]byte{fieldSize, 9, 0xfe}, uint64(len(packed)))
	return event(eventPayload, "\x02\x01\x00"+string(size)+"\x00"+string(packed)+"crc4")
}

// wire is what a server sends for events.
func wire(events ...string) (out []byte) {
	for _, e := range events {
		for rest, more := "\x00"+e, true; more; {
			n := min(len(rest), fullPacket)
			out, rest, more = append(out, packet(0, rest[:n])...), rest[n:], n == fullPacket
		}
	}
	return out
}

func inserts(stream []byte) (n int, err error) {
	err = read(bytes.NewReader(stream), Dump{Schema: "shop", Table: "outbox", Alive: func() error { return nil }, Inserted: func() { n++ }})
	return n, err
}

func TestRead_FindsInserts(t *testing.T) {
	ours, rows := tableMap("id0001", "shop", "outbox"), event(eventWriteRows, "id0001")
	for name, c := range map[string]struct {
		events []string
		want   int
	}{
		"another case":             {[]string{tableMap("id0001", "Shop", "OUTBOX"), rows}, 1},
		"an id that is reused":     {[]string{ours, tableMap("id0001", "shop", "orders"), rows}, 0},
		"a table that is locked":   {[]string{ours, tableMap("id0002", "shop", "orders"), event(eventWriteRows, "id0002")}, 0},
		"exactly one packet":       {[]string{event(eventWriteRows, strings.Repeat("x", fullPacket-eventHeader-1)), ours, rows}, 1},
		"unreadable compression":   {[]string{event(eventPayload, "\x01\x01\x08\x00not zstd")}, 1},
		"no compression":           {[]string{event(eventPayload, "\x02\x03\xfc\xff\x00\x01\x01\x13\x00"+event(eventGTID, ""))}, 0},
		"a compressed transaction": {[]string{compressed(t, ours+rows)}, 1},
	} {
		if n, err := inserts(wire(c.events...)); n != c.want || !errors.Is(err, io.EOF) {
			t.Errorf("%s: %d inserts, %v; want %d", name, n, err, c.want)
		}
	}
}

func TestRead_FindsInsertsInStatements(t *testing.T) {
	for text, want := range map[string]int{
		"INSERT INTO outbox VALUES (1)": 1, "insert into`shop` . `outbox`(a) values (1)": 1, `INSERT IGNORE "outbox" SET a = 1`: 1,
		"REPLACE outbox VALUES (1)": 1, "LOAD DATA INFILE 'f' INTO TABLE `outbox` (a)": 1,
		"INSERT INTO outbox_delivered SELECT * FROM outbox o": 0, "INSERT INTO other.outbox VALUES (1)": 0,
		"INSERT INTO outbox.orders VALUES (1)": 0, "DELETE FROM outbox WHERE a": 0, "ALTER TABLE outbox FORCE": 0,
	} {
		if n, _ := inserts(wire(query("shop", text))); n != want {
			t.Errorf("%s: %d inserts", text, n)
		}
	}
	if n, _ := inserts(wire(query("other", "INSERT INTO outbox VALUES (1)"))); n != 0 {
		t.Errorf("another database: %d inserts", n)
	}
}

func TestRead_KeepsNothingOfOtherTables(t *testing.T) {
	theirs := tableMap("id0002", "shop", "import") + event(eventWriteRows, "id0002"+strings.Repeat("x", 32<<20))
	stream := wire(event(eventWriteRows, theirs), query("shop", theirs), compressed(t, theirs), query("shop", "INSERT INTO outbox ()"))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	n, _ := inserts(stream)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; n != 1 || allocated > 8<<20 {
		t.Errorf("%d inserts, %d bytes allocated for 96 MiB of events", n, allocated)
	}
}

func FuzzRead(f *testing.F) {
	insert := []string{tableMap("id0001", "shop", "outbox"), event(eventWriteRows, "id0001"), query("shop", "XA END X'61',X'',1")}
	f.Add(wire(insert...))
	f.Add(wire(compressed(f, strings.Join(insert, ""))))
	f.Add(wire(event(eventQueryZipped, query("shop", "\x81\x10x")[eventHeader:]), event(eventLoadQuery, ""), event(eventTableMap, "id")))
	f.Add(slices.Concat(wire(insert...), packet(0, "\xff\xd4\x04#HY000gone")))
	f.Fuzz(func(t *testing.T, stream []byte) {
		if _, err := inserts(stream); err == nil {
			t.Error("no error at the end of the stream")
		}
	})
}
