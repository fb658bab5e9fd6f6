//go:build unix

package handlercases

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

// releases has one release for each way in which libraries have called their handlers.
var releases = map[string]string{
	"as webhooks":    "8e0487d699e7af792acd76b3dbdf06020059b73f",
	"without tables": "99a6e4488ea86c10f71c4f9b972ce037ea080cd9",
}

// EachRelease runs a test with a folder that has the files of each of those releases.
func EachRelease(t *testing.T, test func(t *testing.T, root string)) {
	t.Helper()
	for name, commit := range releases {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if out, err := exec.CommandContext(t.Context(), "../../../scripts/extract.sh", commit, dir).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			test(t, dir)
		})
	}
}

// RunSideBySide tests that an application with a released library delivers through the current
// command, and that one with the current library joins it and takes over.
func RunSideBySide(t *testing.T, released, current []string) {
	t.Helper()
	order := script{Row: map[string]any{"key": "k"}, Calls: []string{"return"}, Ends: "delivered"}
	last := script{Row: map[string]any{"key": "k"}, Calls: []string{"hang", "return"}, Ends: "delivered"}
	w := newWorld(t, []script{order, last, order})
	options := map[string]string{"handler_name": "shop", "timeout": "600000"}
	w.launch(released, options)
	earlier := w.app
	testutil.Within(t, patience, "the released library delivers", func() bool { return w.totalCalls() == 2 })
	w.launch(current, options)
	testutil.Within(t, patience, "both relays run", func() bool { return w.count("outbox_relay WHERE beat > 0") == 2 })
	if out, _ := w.postrider("status"); strings.Contains(out, "different places") { // it also fails for a late event
		t.Errorf("the relays have different targets:\n%s", out)
	}
	earlier.kill(false)
	w.check(testCase{})
}
