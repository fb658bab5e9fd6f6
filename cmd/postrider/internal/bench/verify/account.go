package verify

import "fmt"

// Account is what became of every event. The names of its fields in JSON are stable.
type Account struct {
	Written  int `json:"written"` // and committed
	Kills    int `json:"kills"`
	Received int `json:"received"` // messages at the destination
	Distinct int `json:"distinct"` // written events among them
	Lost     int `json:"lost"`
	// Invented are messages that were rolled back, or not written byte for byte so.
	Invented int `json:"invented"`
	// OutOfOrder are events that first came after a later one of their key.
	OutOfOrder int `json:"out_of_order"`
}

// Fine reports whether nothing was lost, invented or out of order.
func (a Account) Fine() bool { return a.Lost == 0 && a.Invented == 0 && a.OutOfOrder == 0 }

func (a Account) String() string {
	return fmt.Sprintf("written=%d kills=%d received=%d distinct=%d lost=%d invented=%d out_of_order=%d",
		a.Written, a.Kills, a.Received, a.Distinct, a.Lost, a.Invented, a.OutOfOrder)
}

// Events are numbered from 0. The number says the key and is the payload.
const (
	keys          = 4 * writers
	payloadFormat = `{"event":%d}`
)

func payloadOf(n int) string { return fmt.Sprintf(payloadFormat, n) }

// ledger keeps the account while the destination is read.
type ledger struct {
	Account
	seen   []bool
	latest [keys]int
}

func newLedger(written, kills int) *ledger {
	return &ledger{Account: Account{Written: written, Kills: kills, Lost: written}, seen: make([]bool, written)}
}

func (l *ledger) receive(payload []byte) {
	l.Received++
	var n int
	if _, err := fmt.Sscanf(string(payload), payloadFormat, &n); err != nil || n < 0 || n >= l.Written || string(payload) != payloadOf(n) {
		l.Invented++
		return
	}
	if l.seen[n] {
		return
	}
	l.seen[n] = true
	l.Distinct++
	l.Lost--
	if n < l.latest[n%keys] {
		l.OutOfOrder++
	}
	l.latest[n%keys] = max(l.latest[n%keys], n)
}
