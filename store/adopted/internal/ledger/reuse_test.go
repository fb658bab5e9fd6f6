package ledger

import "testing"

// A consumer would drop such a row as a duplicate if it kept its predecessor's identity.
func TestCompare_ARowThatReusesANumberIsANewEvent(t *testing.T) {
	const second = 1_700_000_000_000_000
	for name, c := range map[string]struct {
		kind      Kind
		was       entry
		is        Row
		restarted bool
	}{
		"the table was recreated without times":    {Marked, entry{created: second + 1}, Row{Digest: 3}, true},
		"it was recreated within a second":         {Marked, entry{created: second, digest: 1}, Row{Created: second, Digest: 3}, true},
		"an unsent row was replaced in one second": {Recycled, entry{created: second, digest: 1}, Row{Created: second, Digest: 3}, false},
	} {
		if got := c.kind.compare(c.was, c.is, c.restarted); got != newEvent {
			t.Errorf("%s: verdict %d, want %d", name, got, newEvent)
		}
	}
}

func TestHead_KeepsARangeThatANewOneDoesNotCover(t *testing.T) {
	var h head
	h.add(usedRange{UpTo: 100, Epoch: 1})
	h.add(usedRange{UpTo: 10, Epoch: 2})
	for number, want := range map[int64]int64{10: 2, 100: 1, 101: 0} {
		if got := h.leastEpoch(number, 0); got != want {
			t.Errorf("number %d gets the epoch %d, want %d", number, got, want)
		}
	}
}
