package cadence

import "time"

// KeyScan times the pages of the scan of held keys. The scan normally reads one page for each sweep,
// and after some causes all pages at once.
type KeyScan struct {
	sweep time.Duration

	inFlight bool
	midway   bool // the last page was not the last of the scan
	next     time.Time
	urgent   bool // read all remaining pages at once
	repeat   bool // then do that once more from the start
}

// The wait after a page is at least pageRest times as long as the page took, because a page passes
// over many waiting keys and every relay scans.
const pageRest = 20

// RereadAfter is the wait before rows are read again that were not ready to be read.
const RereadAfter = 20 * time.Millisecond

func (k *KeyScan) reset() { *k = KeyScan{sweep: k.sweep, urgent: true} }

func (k *KeyScan) restart(now time.Time) {
	k.next, k.urgent = now, true
	k.repeat = k.repeat || k.inFlight || k.midway
}

// Busy reports whether the scan has yet to see some key.
func (k *KeyScan) Busy() bool { return k.inFlight || k.urgent }

// NextPage returns when the next page is due. It reports false while a page is in flight.
func (k *KeyScan) NextPage() (at time.Time, ok bool) { return k.next, !k.inFlight }

// BeginPage is told that a page is being read.
func (k *KeyScan) BeginPage() { k.inFlight = true }

// Failed is told that a page could not be read. An urgent scan waits too, or it would spin while the
// database is unavailable. The wait is short, because the database counts as failing until the next page.
func (k *KeyScan) Failed(sent, now time.Time) {
	k.inFlight = false
	k.next = now.Add(max(k.sweep, now.Sub(sent)))
}

// Returned is told that a page was read, and whether others follow it.
func (k *KeyScan) Returned(more bool, sent, now time.Time) {
	k.rest(sent, now)
	k.midway = more
	if !more {
		k.urgent, k.repeat = k.repeat, false
	}
	if k.urgent {
		k.next = now
	}
}

func (k *KeyScan) rest(sent, now time.Time) {
	k.inFlight = false
	k.next = now.Add(max(k.sweep, pageRest*now.Sub(sent)))
}
