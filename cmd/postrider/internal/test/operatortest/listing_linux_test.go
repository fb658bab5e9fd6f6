package operatortest

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

var peakMemory = regexp.MustCompile(`VmHWM:\s*(\d+) kB`)

// A listing may run in the relay's container, and shares its memory limit then.
func TestListing_OfLargeEventsNeedsLittleMemory(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	clitest.Exits(t, clitest.ExitFine, d.Env(), "migrate", "up")
	d.Exec(t, "INSERT INTO outbox (topic, payload) SELECT 't', repeat('x', 1000000)::bytea FROM generate_series(1, 150)")
	for _, listing := range []string{"events --json", "events", "relay --dry-run --json"} {
		cmd := exec.CommandContext(t.Context(), testenv.Command(t), strings.Fields(listing+" --payload --limit 150")...)
		cmd.Env = d.Env()
		out, err := cmd.StdoutPipe()
		testutil.Must(t, err)
		testutil.Must(t, cmd.Start())
		kilobytes := 0
		for err == nil { // the usage after its exit would include this process's own
			_, err = io.CopyN(io.Discard, out, 1<<20)
			status, _ := os.ReadFile("/proc/" + strconv.Itoa(cmd.Process.Pid) + "/status")
			if m := peakMemory.FindSubmatch(status); m != nil {
				kilobytes, _ = strconv.Atoi(string(m[1]))
			}
		}
		if err := cmd.Wait(); err != nil || kilobytes == 0 || kilobytes > 150<<10 {
			t.Errorf("%s: %d MiB, %v", listing, kilobytes>>10, err)
		}
	}
}

func TestListing_IsOneDocumentWithEveryPayload(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t)
	clitest.Exits(t, clitest.ExitFine, d.Env(), "migrate", "up")
	d.Exec(t, "INSERT INTO outbox (topic, payload) SELECT 't', repeat('x', nullif(n, 7))::bytea FROM generate_series(0, 250) n")
	out := clitest.Exits(t, clitest.ExitFine, d.Env(), "events", "--payload", "--json", "--limit", "250").Out
	var page struct {
		Next   string
		Events []struct {
			Payload []byte `json:"payload_base64"`
		}
	}
	var indented bytes.Buffer
	testutil.Must(t, json.Unmarshal([]byte(out), &page))
	testutil.Must(t, json.Indent(&indented, []byte(out), "", "  "))
	if len(page.Events) != 250 || page.Next == "" || indented.String() != out {
		t.Fatalf("%d events:\n%.1000s", len(page.Events), out)
	}
	for n, e := range page.Events {
		if tombstone := n == 7; (e.Payload == nil) != tombstone || !tombstone && string(e.Payload) != strings.Repeat("x", n) {
			t.Errorf("event %d has %q", n, e.Payload)
		}
	}
}
