//go:build unix

package handlercases

import (
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
)

// pass is what one run of an application that drains must print.
type pass struct {
	Report, Left, Why, Error string
	Killed                   bool
	History                  *int // the delivered events that are kept afterwards
}

// olderCommand answers as a release does that cannot make a pass for a library.
const olderCommand = `#!/bin/sh
echo 'error: --until-stdin-closes: not valid with --once or --dry-run' >&2
exit 2
`

func (w *world) writeFiles(c testCase) {
	if c.Config != "" {
		testutil.Must(w.t, os.WriteFile(filepath.Join(w.dir, "relay.yaml"), []byte(c.Config), 0o600))
	}
	if c.Options["command"] == "./noisy" {
		wrapper := "#!/bin/sh\necho starting the relay\nexec '" + w.command + `' "$@"`
		testutil.Must(w.t, os.WriteFile(filepath.Join(w.dir, "noisy"), []byte(wrapper), 0o700))
	}
	if c.Options["command"] == "./older" {
		testutil.Must(w.t, os.WriteFile(filepath.Join(w.dir, "older"), []byte(olderCommand), 0o700))
	}
}

// checkPasses runs the application once for each pass. The first has been started.
func (w *world) checkPasses(passes []pass) {
	for i, p := range passes {
		if i > 0 {
			w.ageHistory()
			w.app.start()
		}
		output := w.awaitPass()
		for p.Error == "" && strings.Contains(output, "interrupted") && w.totalCalls() == 0 { // a busy machine has used up the time
			w.app.start()
			output = w.awaitPass()
		}
		w.checkPass(p, output)
		if p.Killed && w.embedded {
			continue // the relay has died too, and the next pass must take its lanes
		}
		testutil.Within(w.t, patience, "the relay leaves", func() bool {
			return w.count("outbox_lane WHERE owner IS NOT NULL") == 0
		})
	}
}

// awaitPass returns what the application has printed in its latest run.
func (w *world) awaitPass() string {
	testutil.Within(w.t, patience, "the end of the pass", w.app.hasExited)
	return w.app.latestOutput()
}

func (w *world) checkPass(p pass, output string) {
	t := w.t
	switch reported := strings.Contains(output, "report: "); {
	case p.Killed || p.Error != "":
		if reported || !strings.Contains(output, p.Error) {
			t.Errorf("want no report, and the error %q", p.Error)
		}
	case !strings.Contains(output, "report: "+p.Report+"\n"):
		t.Errorf("want the report %q", p.Report)
	case p.Left == "" && strings.Contains(output, "\nleft: "):
		t.Error("want nothing left")
	case p.Left != "" && !strings.Contains(output, "\nleft: default: "+p.Left):
		t.Errorf("want %q left", p.Left)
	}
	if _, left, _ := strings.Cut(output, "\nleft: "); !strings.Contains(left, p.Why) {
		t.Errorf("want the cause %q", p.Why)
	}
	if kept := w.count("outbox_delivered"); p.History != nil && kept != *p.History {
		t.Errorf("the history has %d events, want %d", kept, *p.History)
	}
}

// ageHistory makes the events of earlier passes older than the default retention.
func (w *world) ageHistory() {
	_, err := w.db.ExecContext(w.t.Context(), "UPDATE outbox_delivered SET delivered_at = delivered_at - ?", (25 * time.Hour).Milliseconds())
	testutil.Must(w.t, err)
}

func (w *world) count(rows string) (n int) {
	testutil.Must(w.t, w.db.QueryRowContext(w.t.Context(), "SELECT count(*) FROM "+rows).Scan(&n))
	return n
}

func (w *world) totalCalls() (n int) {
	for _, e := range w.events {
		n += int(e.calls.Load())
	}
	return n
}
