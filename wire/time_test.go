package wire_test

import (
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/wire"
)

func TestEncode_LeavesOutTimesBeyondRFC3339(t *testing.T) {
	t.Parallel()
	for created, want := range map[time.Time]string{
		time.Date(9999, 12, 31, 23, 0, 0, 0, time.UTC):                  "9999-12-31T23:00:00Z",
		time.Date(9999, 12, 31, 23, 0, 0, 0, time.FixedZone("", -7200)): "",
		time.Date(294276, 1, 1, 0, 0, 0, 0, time.UTC):                   "",
		time.Date(-44, 3, 15, 0, 0, 0, 0, time.UTC):                     "",
	} {
		e := &wire.Event{Identity: "i", Topic: "t", Payload: []byte("x"), Created: created}
		if got, sent := mustEncode(t, wire.CloudEvents, e).Headers["ce-time"]; got != want || sent != (want != "") {
			t.Errorf("%v: ce-time %q, want %q", created, got, want)
		}
		if got := string(mustEncode(t, wire.Structured, e).Payload); strings.Contains(got, `"time":"`+want) != (want != "") {
			t.Errorf("%v: envelope %s, want the time %q", created, got, want)
		}
	}
}
