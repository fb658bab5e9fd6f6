package buffer

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/postrider/postrider/internal/errclass"
	"github.com/postrider/postrider/internal/storeapi"
	"github.com/postrider/postrider/internal/stored/waitnote"
)

// CrashMarker is what a row's last_error says while the row is sent alone in a slow start
// (package dispatch).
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

// Crashed returns the marker after one more crash.
func (m CrashMarker) Crashed() CrashMarker { return CrashMarker{m.Sends + 1, m.Survived, false} }

// Outlived returns the marker after the relay has outlived the last send.
func (m CrashMarker) Outlived() CrashMarker { return CrashMarker{m.Sends, m.Sends, m.Waited} }

// Held returns the marker of a row that has let other keys go first.
func (m CrashMarker) Held() CrashMarker { return CrashMarker{m.Sends, m.Survived, true} }

// HasCrashMarker reports whether a row has a marker.
func HasCrashMarker(r *storeapi.Row) bool {
	return strings.HasPrefix(r.LastError, markerPrefix) || r.LastError == errclass.ErrCrashed.Error()
}

// CrashMarkerOf returns the zero marker for a row that has none.
func CrashMarkerOf(r *storeapi.Row) (m CrashMarker) {
	if r.LastError == errclass.ErrCrashed.Error() {
		return CrashMarker{Sends: HandlerTrialAfter}
	}
	if parts := markerText.FindStringSubmatch(strings.TrimSuffix(r.LastError, "; "+waitnote.StillRunning)); parts != nil {
		m.Sends, _ = strconv.Atoi(parts[1])
		m.Survived, _ = strconv.Atoi(parts[2])
		m.Waited = parts[3] != ""
	}
	return m
}

const (
	// SuspectAfter is the number of sudden crashes after which an event is blocked.
	SuspectAfter = 3
	// HandlerTrialAfter is the number of sudden crashes after which a handler's event gets a trial.
	HandlerTrialAfter = SuspectAfter - 1
)
