//go:build unix

package schema_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

const (
	plainRoute    = `{topic: orders}`
	branchedRoute = `{topic: orders, branches: [{name: b}]}`
	failingRoute  = `{topic: orders, branches: [{name: b, destination: "{header.none}"}]}`
)

// configure writes the settings of a relay that publishes to a file, and returns their path.
func configure(t *testing.T, url, file, route string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "postrider.yaml")
	const text = "databases: [{url: %q}]\nbrokers: [{url: %q}]\nroutes: [%s]\nadmin: {listen: \"off\"}\n"
	testutil.Must(t, os.WriteFile(path, fmt.Appendf(nil, text, url, "file:"+file, route), 0o600))
	return path
}

func servesBranches(t *testing.T, released string) {
	current := testenv.Command(t)
	each(t, func(t *testing.T, open func() database) {
		d := open()
		handOverHeldCopies(t, d.url, released, current, func(fenced bool) {
			if fenced {
				d.requireVersions(t, outbox.SchemaVersion, fence)
			} else {
				d.requireVersions(t, outbox.SchemaVersion)
			}
		})
		open().relaysDuringMigration(t, branchedRoute, released)
		open().relaysDuringMigration(t, branchedRoute, released, current)
		open().relaysDuringMigration(t, plainRoute, released, current)
	})
	t.Run("mongodb", func(t *testing.T) {
		url := testenv.MongoDB(t).Database(t)
		db := mongotest.Open(t, url)
		handOverHeldCopies(t, url, released, current, func(fenced bool) {
			if format := mongotest.Documents(t, db, "outbox_version", "_id")[0]; (format.Lookup("version").AsInt64() == fence) != fenced {
				t.Fatalf("the format is %s, want fenced: %v", format, fenced)
			}
		})
	})
}

// handOverHeldCopies lets one program raise the fence and hold copies, and the other deliver them
// and lift the fence. The first round begins on the release's own tables.
func handOverHeldCopies(t *testing.T, url, released, current string, requireFence func(stands bool)) {
	run(t, released, "migrate", "up", "--database", url)
	for _, turn := range [][2]string{{current, released}, {released, current}, {current, released}} {
		holder, taker, file := turn[0], turn[1], filepath.Join(t.TempDir(), "events.jsonl")
		write := func(n int) {
			run(t, holder, "write", "--database", url, "--topic", "orders", "--key", "k", "--payload", fmt.Sprintf(`"event-%d"`, n))
		}
		write(1)
		write(2)
		out, _ := exec.CommandContext(t.Context(), holder, "relay", "--once", "--config", configure(t, url, file, failingRoute)).CombinedOutput()
		if !strings.Contains(string(out), "2 held events") {
			t.Fatalf("the copies are not held:\n%s", out)
		}
		run(t, holder, "retry", "--database", url, "--key", "k", "--yes")
		run(t, current, "migrate", "up", "--database", url)
		run(t, released, "migrate", "up", "--database", url)
		requireFence(true)
		write(3)
		run(t, taker, "relay", "--once", "--config", configure(t, url, file, branchedRoute))
		write(4)
		run(t, taker, "relay", "--once", "--config", configure(t, url, file, `{topic: orders, formerly: b}`))
		requireFence(false)
		got := regexp.MustCompile(`event-\d`).FindAllString(fmt.Sprint(byTopic(t, file)), -1)
		if fmt.Sprint(got) != "[event-1 event-2 event-3 event-4]" {
			t.Fatalf("published %v", got)
		}
	}
}
