package relay

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"log/slog"
	"maps"
	"strings"
	"sync/atomic"
	"time"
)

// counters is what a pump counts. They are atomic because Status reads them
// from outside the loop.
type counters struct {
	delivered, failedEvents, deadEvents, held, missed atomic.Int64
	fetches, fetchedRows, settles, wakeups, kept      atomic.Int64
	lanesMoved, leaseLosses, historyLost, attempts    atomic.Int64
	tailed, tailStarts                                atomic.Int64
	publishTime, fetchTime, settleTime, commitToAck   Histogram
	lastSettle                                        atomic.Int64 // unix nanoseconds
	lastLoop                                          atomic.Int64

	tally tally
	disk  disk

	keeping atomic.Pointer[[]Finding] // of the last housekeeping

	databaseErr   error             // the last, while there are troubles
	troubles      map[string]string // what is wrong, by the work that met it
	troubledSince time.Time
	historyBad    bool

	schemaTroubles []SchemaTrouble // as last logged
}

type totals struct{ delivered, dead int64 }

func (c *counters) snapshotTotals() totals {
	return totals{c.delivered.Load(), c.deadEvents.Load()}
}

func (p *pump) observeFetch(took time.Duration, rows int) {
	p.fetches.Add(1)
	p.fetchedRows.Add(int64(rows))
	p.fetchTime.Observe(took)
	p.lastLoop.Store(time.Now().UnixNano())
}

func (p *pump) observePublish(took time.Duration, sent, failed int) {
	p.publishTime.Observe(took)
	p.attempts.Add(int64(sent))
	p.failedEvents.Add(int64(failed))
}

func (p *pump) observeSettle(took time.Duration, b *batch, res Settled, err error) {
	p.settles.Add(1)
	p.settleTime.Observe(took)
	if err != nil {
		return
	}
	p.delivered.Add(int64(len(b.delivered)))
	p.tally.add(len(b.delivered), func(i int) *Row { return &b.delivered[i].row })
	p.deadEvents.Add(int64(len(b.dead)))
	p.missed.Add(int64(res.Missed))
	p.lastSettle.Store(time.Now().UnixNano())
}

// hintAttr is a hint in a log line, or nothing where there is none: handlers leave
// out an empty Attr.
func hintAttr(hint string) slog.Attr {
	if hint == "" {
		return slog.Attr{}
	}
	return slog.String("hint", hint)
}

// noteDatabase logs what is wrong with the database and when it is right again,
// once each. work is what failed or succeeded: that a fetch works says nothing of
// a settle that lacks a right.
func (p *pump) noteDatabase(work string, err error) {
	if p.stopping && errors.Is(err, context.Canceled) {
		return // cut because nobody needs it any more
	}
	if err == nil {
		p.databaseWorks(work)
		return
	}
	trouble := TroubleOf(err)
	said := false
	for _, t := range p.troubles {
		said = said || t == trouble
	}
	if len(p.troubles) == 0 {
		p.troubles, p.troubledSince = map[string]string{}, time.Now()
	}
	p.troubles[work], p.databaseErr = trouble, err
	if !said {
		p.log.Warn(trouble, "error", safeError(err), hintAttr(HintOf(err)))
	}
}

func (p *pump) databaseWorks(work string) {
	if len(p.troubles) == 0 {
		return
	}
	maps.DeleteFunc(p.troubles, func(other, trouble string) bool {
		return other == work || strings.HasPrefix(trouble, unreachable) // it was reached
	})
	if len(p.troubles) == 0 {
		p.databaseErr = nil
		p.log.Info("database reachable", "after", time.Since(p.troubledSince).Round(time.Millisecond))
	}
}

// forgetTroubles is called when lanes were lost or given up: what met a trouble may
// be another relay's work now, and nothing here would tell that it works again. The
// database has just answered; what is still wrong is said anew.
func (p *pump) forgetTroubles() { p.troubles, p.databaseErr = nil, nil }

func (p *pump) noteLease(err error) {
	switch {
	case errors.Is(err, ErrLeaseLost):
		return // logged by lostLease
	case err != nil && p.leaseErr == nil:
		p.log.Warn("lease not written", "error", safeError(err), hintAttr(HintOf(err)))
	case err == nil && p.leaseErr != nil:
		p.log.Info("lease written again")
	}
	p.leaseErr = err
}

func (p *pump) noteHistory(err error) {
	if err != nil {
		p.historyLost.Add(1)
	}
	if err != nil && !p.historyBad {
		p.log.Error("history not written: delivered events are removed without being kept", "error", safeError(err), hintAttr(HintOf(err)))
	}
	p.historyBad = err != nil
}

// safeKey is a key as it may stand in a log: hashed, since keys can be personal
// data, unless the configuration allows them.
func (p *pump) safeKey(key string) string {
	if p.r.cfg.PlainKeys {
		return key
	}
	return HashKey(key)
}

// HashKey is how a key stands in logs where keys may not be shown: the first
// six bytes of its SHA-256 in hexadecimal, and "" for the empty key.
func HashKey(key string) string {
	if key == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:6])
}

// safeName is a destination's name as it may stand in a log: one that varies
// within a topic may hold a key.
func (p *pump) safeName(d *destination) string {
	if d.dynamic {
		return p.safeKey(d.name)
	}
	return d.name
}
