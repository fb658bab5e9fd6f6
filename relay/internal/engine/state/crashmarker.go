package state

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/errclass"
)

// CrashMarker is what a row's last_error says while the row is sent alone (slowstart.go).
// It stays there if the relay dies. The count must be written before the send, so it is not kept
// in attempts, where a crash during an outage would use up an attempt.
type CrashMarker struct {
	Sends    int  // how often the row was in flight at a crash, this send included
	Survived int  // the last of those sends that the relay outlived for a while
	Waited   bool // the row was held since the last send
}

const markerPrefix = "sent alone after a crash, time "

var markerText = regexp.MustCompile(`^` + markerPrefix + `(\d+)(?:; up to time (\d+), no crash came at once)?(; other keys go first)?$`)

func (m CrashMarker) String() string {
	text := markerPrefix + strconv.Itoa(m.Sends)
	if m.Survived > 0 {
		text += fmt.Sprintf("; up to time %d, no crash came at once", m.Survived)
	}
	if m.Waited {
		text += "; other keys go first"
	}
	return text
}

// Sudden is how many of the last sends in a row the relay did not outlive.
func (m CrashMarker) Sudden() int { return m.Sends - m.Survived }

func HasCrashMarker(r *driver.Row) bool {
	return strings.HasPrefix(r.LastError, markerPrefix) || r.LastError == errclass.ErrCrashed.Error()
}

// CrashMarkerOf returns the zero marker for a row that has none.
func CrashMarkerOf(r *driver.Row) (m CrashMarker) {
	if r.LastError == errclass.ErrCrashed.Error() {
		return CrashMarker{Sends: HandlerTrialAfter}
	}
	if parts := markerText.FindStringSubmatch(r.LastError); parts != nil {
		m.Sends, _ = strconv.Atoi(parts[1])
		m.Survived, _ = strconv.Atoi(parts[2])
		m.Waited = parts[3] != ""
	}
	return m
}

const SuspectAfter = 3

const HandlerTrialAfter = SuspectAfter - 1
