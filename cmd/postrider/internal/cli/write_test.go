package cli

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// storedPayloads returns the payloads in the outbox, in the order of the rows.
func storedPayloads(t *testing.T, d database) []string {
	t.Helper()
	return d.texts(t, "SELECT payload FROM outbox ORDER BY id")
}

func TestWrite_PayloadSourcesAndTheJSONWarning(t *testing.T) {
	t.Parallel()
	d, file := newFileDB(t), filepath.Join(t.TempDir(), "payload.json")
	must(t, d.env(), "migrate", "up")
	writeFile(t, file, "{\"a\":1}\r\n")
	var want []string
	for _, c := range []struct {
		args    []string
		payload string
		warns   bool
	}{
		{[]string{"--payload", "@" + file}, "{\"a\":1}\r\n", false},
		{[]string{"--payload", "-"}, "[1]", false},
		{nil, "[1]", false},
		{[]string{"--payload", "@@all", "--content-type", "text/plain"}, "@all", false},
		{[]string{"--payload", whisper}, whisper, true},
		{[]string{"--tombstone"}, "", false},
	} {
		r := programWith(t, "[1]", d.env(), append([]string{"write", "--topic", "t"}, c.args...)...)
		if r.code != exitFine || len(lines(r.out)) != 1 || strings.Contains(r.errors, "not valid JSON") != c.warns {
			t.Errorf("%v: exit %d\n%s", c.args, r.code, r.shown())
		}
		want = append(want, c.payload)
	}
	complains(t, d.env(), exitMistake, []string{"no such file", "@@"}, "write", "--topic", "t", "--payload", "@"+whisper)
	if got := storedPayloads(t, d); !slices.Equal(got, want) {
		t.Errorf("stored %q, want %q", got, want)
	}
}

func TestWrite_JSONLinesAreAllOrNothing(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		must(t, d.env(), "migrate", "up")
		var input strings.Builder
		var want []string
		for n := range 5001 { // more than one statement holds
			fmt.Fprintf(&input, "{\"key\": %d, \"payload\": [%[1]d]}\r\n", n)
			want = append(want, fmt.Sprintf("[%d]", n))
		}
		refused := func(last string, code int, wants ...string) {
			t.Helper()
			r := programWith(t, input.String()+"\n"+last, d.env(), "write", "--topic", "t", "--jsonl", "-")
			if stored := storedPayloads(t, d); r.code != code || r.out != "" || len(stored) != 0 {
				t.Fatalf("exit %d, %d events stored\n%.500s", r.code, len(stored), r.shown())
			}
			contains(t, r.errors, append(wants, "no event was written")...)
		}
		refused(`{"payload": `+whisper, exitMistake, "line 5003: not valid JSON")
		refused(`{"payload": 1, "type": "a\nb"}`, exitMistake, "line 5003: type: contains a control character")
		if d.pg != nil {
			d.exec(t, "ALTER TABLE outbox ADD CHECK (topic <> 'forbidden')")
			refused(`{"payload": 1, "topic": "forbidden"}`, exitFailed, "check constraint")
		}

		file := putFile(t, t.TempDir(), "events.jsonl", "\xef\xbb\xbf"+input.String())
		r := program(t, d.env(), "write", "--topic", "t", "--jsonl", file)
		if r.code != exitFine || r.errors != "events written: 5001\n" || len(lines(r.out)) != len(want) || !slices.Equal(storedPayloads(t, d), want) {
			t.Fatalf("exit %d, %d ids\n%s", r.code, len(lines(r.out)), r.errors)
		}
		if first := act(t, d.env(), "events", "--limit", "1", "--key", "0", lines(r.out)[0]); len(first.Events) != 1 {
			t.Errorf("the first id is not that of the first line")
		}
		complains(t, d.env(), exitMistake, []string{"jsonl", "payload"}, "write", "--jsonl", file, "--payload", "1")
	})
}

func TestWrite_RelativeTimesOfLinesCountFromOneMoment(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	input := strings.Repeat(`{"payload":1}`+"\n"+`{"payload":2,"at":"10m"}`+"\n", 500)
	if r := programWith(t, input, d.env(), "write", "--topic", "t", "--at", "10m", "--jsonl", "-"); r.code != exitFine {
		t.Fatalf("exit %d\n%s", r.code, r.errors)
	}
	if times := d.texts(t, "SELECT DISTINCT available_at FROM outbox"); len(times) != 1 {
		t.Errorf("the events are due at %v", times)
	}
}
