package eventinput

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// whole is all events of an input, with their line numbers.
type whole struct {
	Events  []outbox.Event
	Numbers []int
}

func readAll(t *testing.T, l Lines, in io.Reader) (all whole, _ error) {
	t.Helper()
	l.Check = func(line int, _ outbox.Event) error {
		all.Numbers = append(all.Numbers, line)
		return nil
	}
	batch, err := l.Read(in)
	if err != nil {
		return whole{}, err
	}
	defer batch.Close()
	for part, err := range batch.Parts() {
		testutil.Must(t, err)
		all.Events = append(all.Events, part...)
	}
	return all, nil
}

const largePayload = 256 << 10

// largeInput has lines whose keys count from 0. They share the memory of their payloads.
func largeInput(lines int) io.Reader {
	rest := `,"payload_base64":"` + strings.Repeat("x", largePayload/3*4) + `"}` + "\n"
	var pieces []io.Reader
	for i := range lines {
		pieces = append(pieces, strings.NewReader(fmt.Sprintf(`{"topic":"t","key":%d`, i)), strings.NewReader(rest))
	}
	return io.MultiReader(pieces...)
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestBatch_KeepsALargeInputOutOfMemory(t *testing.T) {
	const lines = 6 * spoolMemory / largePayload
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	before := liveHeap()
	batch, err := Lines{}.Read(largeInput(lines))
	testutil.Must(t, err)
	defer batch.Close()
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("a kill would leave %v behind (%v)", files, err)
	}
	read := 0
	for part, err := range batch.Parts() {
		testutil.Must(t, err)
		if grown := liveHeap() - before; grown > 3*spoolMemory {
			t.Fatalf("%d bytes are alive after %d events", grown, read)
		}
		for _, e := range part {
			if e.Key != fmt.Sprint(read) || e.ID != batch.ID(read) {
				t.Fatalf("event %d has the key %s and the id %s", read, e.Key, e.ID)
			}
			read++
		}
	}
	if read != lines {
		t.Errorf("%d events of %d", read, lines)
	}
}

func TestBatch_NeedsNoTemporaryDirectory(t *testing.T) {
	const lines = spoolMemory / largePayload
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	if all, err := readAll(t, Lines{}, largeInput(lines)); err != nil || len(all.Events) != lines {
		t.Errorf("%d events of %d, %v", len(all.Events), lines, err)
	}
}

// MongoDB's writer repeats a transaction, and the flags can make a short line a large event.
func TestBatch_YieldsTheSameBoundedPartsAgain(t *testing.T) {
	for _, header := range []string{"", strings.Repeat("x", 30_000)} {
		defaults := outbox.Event{Topic: "t", Headers: map[string]string{"a": header}}
		batch, err := Lines{Defaults: defaults}.Read(strings.NewReader(strings.Repeat(`{"payload":1}`+"\n", 2*partEvents+1)))
		testutil.Must(t, err)
		defer batch.Close()
		for range 2 {
			read := 0
			for part, err := range batch.Parts() {
				testutil.Must(t, err)
				if len(part) > partEvents || (len(part)-1)*len(header) > partBytes {
					t.Errorf("a part has %d events with headers of %d bytes", len(part), len(header))
				}
				if part[0].ID != batch.ID(read) {
					t.Errorf("event %d has another id", read)
				}
				read += len(part)
			}
			if read != batch.Len() {
				t.Errorf("%d events of %d", read, batch.Len())
			}
		}
	}
}

func TestLines_NamesTheFirstRepeatedID(t *testing.T) {
	line := func(n int) string {
		return fmt.Sprintf(`{"topic":"t","payload":1,"id":"00000000-0000-4000-8000-%012d"}`+"\n", n)
	}
	_, err := Lines{}.Read(strings.NewReader(line(1) + line(2) + line(2) + line(1) + line(2) + "{"))
	if err == nil || err.Error() != "line 3: id: line 2 has the same id" {
		t.Errorf("got %v", err)
	}
}
