// Package heartbeat reads the beat of a lease row.
//
// A renewal writes the database's clock into the beat, and in the lowest bit whether the
// relay attends (see storeapi.Attender):
//
//	beat = max(beat/2 + 1, Unix milliseconds) * 2 + attends
//
// So the beat rises with every renewal, also after the clock has stepped back.
package heartbeat

import (
	"crypto/sha256"
	"encoding/binary"
	"time"
)

// Reading is what one look at a lease row tells.
type Reading struct {
	// Silent is the time since the last renewal, or since the join if there was none.
	Silent time.Duration
	// Attends says that the relay attended at its last renewal.
	Attends bool
}

// Decode reads a beat. started is the row's started_at and now is the database's clock, both
// in Unix milliseconds.
func Decode(beat, started, now int64) Reading {
	since := func(then int64) time.Duration { return max(time.UnixMilli(now).Sub(time.UnixMilli(then)), 0) }
	if beat == 0 {
		return Reading{Silent: since(started)}
	}
	return Reading{Silent: since(beat / 2), Attends: beat%2 == 1}
}

// LockKey names the lock of a lease. It is never negative. The epoch is part of it, so that relays
// of the same name in different outboxes of one server do not share a lock. The names of the
// tables are not, because two relays may spell them differently.
func LockKey(instance string, epoch int64) int64 {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte("postrider relay "+instance), uint64(epoch)))
	return int64(binary.BigEndian.Uint64(sum[:]) >> 1)
}
