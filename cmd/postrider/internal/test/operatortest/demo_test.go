package operatortest

import (
	"os"
	"os/exec"
	"regexp"
	"testing"
)

// The demo takes the whole path, from a write through an embedded JetStream to an inbox.
func TestDemo_AppliesEachCommittedEventOnceAndInOrder(t *testing.T) {
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "demo", "--no-ui", "--events", "300")
	cmd.Env = []string{"POSTRIDER_TEST_AS_PROGRAM=1", "TMPDIR=" + t.TempDir()}
	out, err := cmd.CombinedOutput()
	counts := regexp.MustCompile(`committed=([1-9]\d*) .* applied=(\d+) lost=0 invented=0 out_of_order=0\n$`).FindStringSubmatch(string(out))
	if err != nil || counts == nil || counts[1] != counts[2] {
		t.Fatalf("%v\n%s", err, out)
	}
}
