//go:build unix

package handlercases

import (
	"syscall"

	"github.com/postrider/postrider/internal/test/testutil"
)

// rollOut starts a second instance, and writes the later events. Those without a key must end while
// both instances run. The first is then told to stop, and only after that may its call return.
func (w *world) rollOut(commandLine []string, c testCase) {
	old := w.app
	w.rollsOut.Store(true)
	defer w.rollsOut.Store(false)
	testutil.Within(w.t, patience, "the first instance delivers", func() bool { return w.totalCalls() == len(w.events)-len(w.later) })
	w.launch(commandLine, c.Beside)
	testutil.Within(w.t, patience, "both relays run", func() bool { return w.count("outbox_relay WHERE beat > 0") == 2 })
	for _, id := range w.later {
		w.insert(id, w.events[id].script)
	}
	for _, id := range w.later {
		if e := w.events[id]; e.Row["key"] == nil {
			w.awaitEnd(id, e)
		}
	}
	testutil.Must(w.t, old.cmd.Process.Signal(syscall.SIGTERM))
}
