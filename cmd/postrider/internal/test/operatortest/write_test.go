package operatortest

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

// storedPayloads returns the payloads in the outbox, in the order of the rows.
func storedPayloads(t *testing.T, d clitest.Database) []string {
	t.Helper()
	return d.Texts(t, "SELECT payload FROM outbox ORDER BY id")
}

func TestWrite_PayloadSourcesAndTheJSONWarning(t *testing.T) {
	t.Parallel()
	d, file := clitest.NewFileDB(t), filepath.Join(t.TempDir(), "payload.json")
	clitest.Must(t, d.Env(), "migrate", "up")
	clitest.WriteFile(t, file, "{\"a\":1}\r\n")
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
		{[]string{"--payload", clitest.Whisper}, clitest.Whisper, true},
		{[]string{"--tombstone"}, "", false},
	} {
		r := clitest.ProgramWith(t, "[1]", d.Env(), append([]string{"write", "--topic", "t"}, c.args...)...)
		if r.Code != clitest.ExitFine || len(clitest.Lines(r.Out)) != 1 || strings.Contains(r.Errors, "not valid JSON") != c.warns {
			t.Errorf("%v: exit %d\n%s", c.args, r.Code, r.Shown())
		}
		want = append(want, c.payload)
	}
	clitest.Complains(t, d.Env(), clitest.ExitMistake, []string{"no such file", "@@"}, "write", "--topic", "t", "--payload", "@"+clitest.Whisper)
	if got := storedPayloads(t, d); !slices.Equal(got, want) {
		t.Errorf("stored %q, want %q", got, want)
	}
}

func TestWrite_JSONLinesAreAllOrNothing(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		clitest.Must(t, d.Env(), "migrate", "up")
		var input strings.Builder
		var want []string
		for n := range 5001 { // more than one statement holds
			fmt.Fprintf(&input, "{\"key\": %d, \"payload\": [%[1]d]}\r\n", n)
			want = append(want, fmt.Sprintf("[%d]", n))
		}
		refused := func(last string, code int, wants ...string) {
			t.Helper()
			r := clitest.ProgramWith(t, input.String()+"\n"+last, d.Env(), "write", "--topic", "t", "--jsonl", "-")
			if stored := storedPayloads(t, d); r.Code != code || r.Out != "" || len(stored) != 0 {
				t.Fatalf("exit %d, %d events stored\n%.500s", r.Code, len(stored), r.Shown())
			}
			clitest.Contains(t, r.Errors, append(wants, "no event was written")...)
		}
		refused(`{"payload": `+clitest.Whisper, clitest.ExitMistake, "line 5003: not valid JSON")
		refused(`{"payload": 1, "type": "a\nb"}`, clitest.ExitMistake, "line 5003: type: contains a control character")
		if d.PG != nil {
			d.Exec(t, "ALTER TABLE outbox ADD CHECK (topic <> 'forbidden')")
			refused(`{"payload": 1, "topic": "forbidden"}`, clitest.ExitFailed, "check constraint")
		}

		file := clitest.PutFile(t, t.TempDir(), "events.jsonl", "\xef\xbb\xbf"+input.String())
		r := clitest.Program(t, d.Env(), "write", "--topic", "t", "--jsonl", file)
		if r.Code != clitest.ExitFine || r.Errors != "events written: 5001\n" || len(clitest.Lines(r.Out)) != len(want) || !slices.Equal(storedPayloads(t, d), want) {
			t.Fatalf("exit %d, %d ids\n%s", r.Code, len(clitest.Lines(r.Out)), r.Errors)
		}
		if first := clitest.Act(t, d.Env(), "events", "--limit", "1", "--key", "0", clitest.Lines(r.Out)[0]); len(first.Events) != 1 {
			t.Errorf("the first id is not that of the first line")
		}
		clitest.Complains(t, d.Env(), clitest.ExitMistake, []string{"jsonl", "payload"}, "write", "--jsonl", file, "--payload", "1")
	})
}

func TestWrite_RelativeTimesOfLinesCountFromOneMoment(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	input := strings.Repeat(`{"payload":1}`+"\n"+`{"payload":2,"at":"10m"}`+"\n", 500)
	if r := clitest.ProgramWith(t, input, d.Env(), "write", "--topic", "t", "--at", "10m", "--jsonl", "-"); r.Code != clitest.ExitFine {
		t.Fatalf("exit %d\n%s", r.Code, r.Errors)
	}
	if times := d.Texts(t, "SELECT DISTINCT available_at FROM outbox"); len(times) != 1 {
		t.Errorf("the events are due at %v", times)
	}
}
