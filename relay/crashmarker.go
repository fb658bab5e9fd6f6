package relay

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// crashMarker is what a row's last_error says while the row is sent alone (slowstart.go).
// It stays there if the relay dies. The count must be written before the send, so it is not kept
// in attempts, where a crash during an outage would use up an attempt.
type crashMarker struct {
	sends    int  // how often the row was in flight at a crash, this send included
	survived int  // the last of those sends that the relay outlived for a while
	waited   bool // the row was held since the last send
}

const markerPrefix = "sent alone after a crash, time "

var markerText = regexp.MustCompile(`^` + markerPrefix + `(\d+)(?:; up to time (\d+), no crash came at once)?(; other keys go first)?$`)

func (m crashMarker) String() string {
	text := markerPrefix + strconv.Itoa(m.sends)
	if m.survived > 0 {
		text += fmt.Sprintf("; up to time %d, no crash came at once", m.survived)
	}
	if m.waited {
		text += "; other keys go first"
	}
	return text
}

// sudden is how many of the last sends in a row the relay did not outlive.
func (m crashMarker) sudden() int { return m.sends - m.survived }

func hasCrashMarker(r *Row) bool {
	return strings.HasPrefix(r.LastError, markerPrefix) || r.LastError == errCrashed.Error()
}

// crashMarkerOf returns the zero marker for a row that has none.
func crashMarkerOf(r *Row) (m crashMarker) {
	if r.LastError == errCrashed.Error() {
		return crashMarker{sends: handlerTrialAfter}
	}
	if parts := markerText.FindStringSubmatch(r.LastError); parts != nil {
		m.sends, _ = strconv.Atoi(parts[1])
		m.survived, _ = strconv.Atoi(parts[2])
		m.waited = parts[3] != ""
	}
	return m
}
