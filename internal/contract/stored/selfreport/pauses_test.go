package selfreport_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/stored/selfreport"
)

func TestObeyed_HasTheGivenPausesAndNoLaterOne(t *testing.T) {
	for _, n := range []int{0, 1, 64, 65, 6400} {
		var pauses []selfreport.Pause
		for i := range n {
			pauses = append(pauses, selfreport.Pause{Kind: "topic", Name: fmt.Sprint("t", i), Since: int64(1 + i)})
		}
		sent := selfreport.Report{Fleet: &selfreport.Announcement{Obeys: selfreport.Obey(slices.Clone(pauses))}}
		read, length := stored(t, sent)
		obeyed := read.Fleet.Obeys
		if length > 2000 {
			t.Errorf("%d pauses take %d bytes", n, length)
		}
		if at := slices.IndexFunc(pauses, func(p selfreport.Pause) bool { return !obeyed.Has(p) }); at >= 0 {
			t.Errorf("of %d pauses, %v is missing", n, pauses[at])
		}
		for _, unread := range []selfreport.Pause{{Kind: "topic", Name: "t0", Since: int64(n + 1)}, {Kind: "topic", Name: "other", Since: int64(n)}} {
			if obeyed.Has(unread) {
				t.Errorf("%d pauses include %v", n, unread)
			}
		}
	}
}
