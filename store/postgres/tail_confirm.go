package postgres

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/postrider/postrider/store/internal/horizon"
)

// # Never a synchronous standby
//
// synchronous_standby_names can begin to match the reader at any moment, and no check would notice
// in time. So nothing that the reader reports may release a commit:
//
//   - Its usual report has no flush position. The server never chooses such a standby, and at a
//     shutdown it goes by the write position.
//   - Only a flush position advances the slot. The reader reports one up to which no commit waits,
//     and withdraws it in the same packet.
//
// A commit holds the lock on its transaction id while it waits. So a position is safe once the
// transactions have ended that were open after it was received. The slot keeps their log anyway.

// logProgress is shared by the reader and the repeated check.
type logProgress struct {
	received atomic.Uint64 // written by the reader
	safe     atomic.Uint64 // written by the check, which also owns the fields below

	candidate uint64
	awaited   []string
}

// advance takes a position, and the transactions that could wait for a standby after it was received.
func (p *logProgress) advance(position uint64, open []string) {
	p.awaited = horizon.StillOpen(p.awaited, open)
	if len(p.awaited) > 0 {
		return
	}
	if len(open) == 0 {
		p.candidate = position
	}
	p.safe.Store(p.candidate)
	p.candidate, p.awaited = position, open
}

func (p *logProgress) receive(position pglogrepl.LSN) {
	p.received.Store(max(p.received.Load(), uint64(position)))
}

// confirm tells the server how far its log was received, and how much of it the slot may give up.
func (r *logReader) confirm(wantReply bool) error {
	if err := r.pg.Conn().SetWriteDeadline(time.Now().Add(r.tail.Timeout)); err != nil {
		return err
	}
	if safe := r.progress.safe.Load(); safe > r.flushed {
		r.flushed = safe
		r.pg.Frontend().Send(statusUpdate(safe, safe, false))
	}
	r.pg.Frontend().Send(statusUpdate(r.progress.received.Load(), 0, wantReply))
	return r.pg.Frontend().Flush()
}

// statusUpdate encodes a standby's report. pglogrepl would replace a flush position of 0 by the write position.
func statusUpdate(written, flushed uint64, wantReply bool) *pgproto3.CopyData {
	clock := time.Since(time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)).Microseconds()
	applied := flushed
	data := []byte{pglogrepl.StandbyStatusUpdateByteID}
	for _, field := range []uint64{written, flushed, applied, uint64(clock)} {
		data = binary.BigEndian.AppendUint64(data, field)
	}
	var reply byte
	if wantReply {
		reply = 1
	}
	return &pgproto3.CopyData{Data: append(data, reply)}
}
