package suggest

import "testing"

func TestNearest(t *testing.T) {
	names := []string{"up", "relay", "replay", "retry", "operations", "dry-run"}
	for word, want := range map[string]string{
		"upp": "up", "pu": "up", "relya": "relay", "RELAY": "relay", "repaly": "replay", "oper": "operations",
		"dry_run": "dry-run", "dryrun": "dry-run", "oprations": "operations", "x": "", "ls": "", "": "", "banana": "",
	} {
		if got := Nearest(word, names); got != want {
			t.Errorf("Nearest(%q) = %q, want %q", word, got, want)
		}
	}
}
