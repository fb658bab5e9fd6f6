package headercopy

import (
	"maps"
	"strings"
	"testing"
)

func TestPack_LeavesOutTheLongestCopies(t *testing.T) {
	t.Parallel()
	headers := map[string]string{"Tenant_ID": "a b+", "app.zone": "1", "plain-name": "x", "stack_trace": strings.Repeat("x", 1000)}
	if got, want := Pack(headers, 100), "app.zone=1&tenant_id=a%20b%2B"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzUnpack(f *testing.F) {
	f.Add("north")
	f.Add("ce-id=2&CE%2Did=3&a_b=%zz&&=\xff")
	f.Fuzz(func(t *testing.T, text string) {
		sent := map[string]string{"a_&%": text, "b.c": ""}
		got := map[string]string{Name: Pack(sent, 3*len(text)+100)}
		Unpack(got)
		if !maps.Equal(got, sent) {
			t.Errorf("got %q, want %q", got, sent)
		}
		got = map[string]string{Name: text, "ce-id": "1"}
		Unpack(got)
		if got["ce-id"] != "1" {
			t.Errorf("%q has changed the id", text)
		}
	})
}
