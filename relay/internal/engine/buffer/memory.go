package buffer

import (
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// Memory accounts for the bytes of the buffer, and of what shares its budget.
type Memory struct {
	share    *routing.Share
	rows     int64
	reserved int64 // for the batches in flight that resolve their payloads
	lent     int64
}

// rowOverhead is what a row costs in memory beside its contents.
const rowOverhead = 512

func rowBytes(r *storeapi.Row) int64 {
	n := rowOverhead + len(r.Payload) + len(r.Key.Key) + len(r.Topic) + len(r.Type)
	for k, v := range r.Headers {
		n += len(k) + len(v) + 64
	}
	return int64(n)
}

// Rows is the size of the buffered rows.
func (m *Memory) Rows() int64 { return m.rows }

// Used is the size of those rows and of the reservations.
func (m *Memory) Used() int64 { return m.rows + m.reserved }

// Budget is what the rows may use.
func (m *Memory) Budget() int64 { return m.share.Budget - m.lent }

// Spare is the unused part of the budget.
func (m *Memory) Spare() int64 { return m.Budget() - m.rows - max(0, m.reserved-m.share.ResolveRoom) }

// CanLend reports whether so many more bytes may be lent. At most half of the budget is.
func (m *Memory) CanLend(bytes int64) bool { return m.lent+bytes <= m.share.Budget/2 }

// Lend takes bytes out of the budget, or returns them if they are negative.
func (m *Memory) Lend(bytes int64) { m.lent += bytes }

// EndLoans returns all that was lent.
func (m *Memory) EndLoans() { m.lent = 0 }

// Reservation is the memory that one batch has for its resolved payloads.
type Reservation struct{ bytes int64 }

// CanReserve reports whether another batch may resolve its payloads.
func (m *Memory) CanReserve() bool { return m.reserved == 0 || m.Spare() >= m.share.ResolveRoom }

// Reserve sets the memory for one batch aside.
func (m *Memory) Reserve() Reservation {
	m.reserved += m.share.ResolveRoom
	return Reservation{m.share.ResolveRoom}
}

// Shrink lowers a reservation to at most so many bytes.
func (m *Memory) Shrink(r *Reservation, bytes int64) {
	bytes = min(bytes, r.bytes)
	m.reserved -= r.bytes - bytes
	r.bytes = bytes
}
