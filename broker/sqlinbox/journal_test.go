package sqlinbox

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestJournal_DropsOnlyConfirmedEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		j := journal{chains: map[chainKey]*chain{}}
		wantFirst := func(want string) {
			t.Helper()
			if e, ok := j.missing(chainKey{key: "k"}, "green"); !ok || e.identity != want {
				t.Fatalf("the first kept event is %+v, want %s", e.message, want)
			}
		}
		j.add(message{key: "k", identity: "1"}, "blue")
		checked := j.position()
		j.add(message{key: "k", identity: "2"}, "blue")
		j.add(message{key: "k", identity: "3"}, "green") // from another outbox, at the same time
		j.confirm("blue", checked)
		wantFirst("1")
		time.Sleep(10 * keepFor)
		j.confirm("green", j.position())
		wantFirst("1")
		j.confirm("blue", checked)
		wantFirst("2")
	})
}

func TestJournal_IsBounded(t *testing.T) {
	t.Parallel()
	for size, most := range map[int]int{0: maxEntries, 1 << 20: maxBytes >> 20} {
		j, payload := journal{chains: map[chainKey]*chain{}}, make([]byte, size)
		for i := range 10 * most {
			if j.full() {
				j.confirm("blue", j.position())
			}
			if j.add(message{identity: strconv.Itoa(i), payload: payload}, "blue"); len(j.entries) > most || len(j.chains) > most {
				t.Fatalf("%d events of %d bytes in %d chains", len(j.entries), size, len(j.chains))
			}
		}
	}
}
