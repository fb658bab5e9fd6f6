//go:build unix

package handlercases

import (
	"syscall"

	"github.com/postrider/postrider/internal/test/testutil"
)

// rollOut starts a second instance, writes the later events, and then tells the first instance to stop.
func (w *world) rollOut(commandLine []string, c testCase) {
	old := w.app
	testutil.Within(w.t, patience, "the first instance delivers", func() bool { return w.totalCalls() == len(w.events)-len(w.later) })
	w.launch(commandLine, c.Beside)
	testutil.Within(w.t, patience, "both relays run", func() bool { return w.count("outbox_relay WHERE beat > 0") == 2 })
	for _, id := range w.later {
		w.insert(id, w.events[id].script)
	}
	w.awaitOutput(c.Status, "status")
	testutil.Must(w.t, old.cmd.Process.Signal(syscall.SIGTERM))
}
