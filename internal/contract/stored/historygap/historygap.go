// Package historygap has the record of the periods in which the history has missed events.
//
// A store that cannot copy delivered events into the history removes them from the outbox all the
// same. It records the time in the same transaction, or on MongoDB before it, so no crash can hide
// the loss. The usual cause is a full disk, so the record must need no new page: it is a ring of
// slots, which takes longer than the retention for one round.
//
// A write widens the period of its slot, unless that period has expired. Relays therefore need
// not agree on the slot, the clock or the retention. The price is that two losses within one
// 48th of the retention can appear as one period.
package historygap

import "time"

const (
	// PruneSlot is for the prunes that the journal had no space for.
	PruneSlot = 0

	relaySlots        = 64
	slotsPerRetention = 48
)

// Record is one slot. Its times are seconds since 1970 by the database's clock.
type Record struct {
	// First and Last are both part of the period.
	First int64 `bson:"first_second"`
	Last  int64 `bson:"last_second"`
	// KeptUntil is when the missing events would have expired.
	KeptUntil int64 `bson:"kept_until"`
}

// Slot returns the slot in which a relay records a loss.
func Slot(now time.Time, retention time.Duration) int64 {
	width := max(retention/slotsPerRetention, time.Second)
	return PruneSlot + 1 + now.UnixMilli()/width.Milliseconds()%relaySlots
}
