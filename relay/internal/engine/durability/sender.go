package durability

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/stored/checkpoint"
	"github.com/postrider/postrider/internal/text/instant"
)

// Receipts are saved only twice per lease. If a relay dies, its entry as a [checkpoint.Sender] stands for
// those that it has not saved. An idle relay has no entry, so that it need not write. Hence the rule:
//
//	A batch with a receipt returns only while the relay is on record as a sender.
//
// Until then its events are not recorded as delivered, and a successor would send them anyway.

// announcement says whether the relay is on record as a sender. It is safe for concurrent use.
type announcement struct {
	// asked says that a batch waits for it.
	asked chan struct{}

	mu      sync.Mutex
	pending chan struct{} // is closed, and then nil, when the relay is on record
}

func (n *announcement) set(onRecord bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if onRecord && n.pending != nil {
		close(n.pending)
		n.pending = nil
	} else if !onRecord && n.pending == nil {
		n.pending = make(chan struct{})
	}
}

// awaited returns nil if the relay is on record.
func (n *announcement) awaited() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.pending
}

// awaitAnnouncement follows a batch that has got a receipt. If the checkpoint hangs, delivery goes on without it.
func (a *auditor) awaitAnnouncement(ctx context.Context) {
	announced := a.announcement.awaited()
	if announced == nil {
		return
	}
	a.askToAnnounce()
	deadline, _ := ctx.Deadline() // a batch always has one
	select {
	case <-announced:
	case <-ctx.Done():
	case <-time.After(min(patience, time.Until(deadline)/2)):
		a.announcement.set(true)
	}
}

// save records this relay's receipts. It leaves the database alone if nothing can have changed.
func (a *auditor) save(ctx context.Context, reread, periodic bool) {
	taken := time.Now() // batches pass during the write, and their receipts wait for the next
	periods := a.takePeriods()
	announced, open := !a.sender.Until.IsZero(), a.gaps > 0 || len(a.record.Forgotten(a.hosts)) > 0
	if len(periods) == 0 && !reread && !open && !(announced && periodic) {
		return
	}
	// A relay stays a sender until its last outcomes are surely in the history.
	sends := len(periods) > 0 || announced && (!periodic || open && !a.holding)
	if !sends {
		a.announcement.set(false)
		sends = announced && a.watch.receipts.any() // a batch has returned just before that
	}
	sender := a.sender
	if len(periods) > 0 {
		sender.Lowest = slices.MinFunc(periods, func(a, b checkpoint.Period) int { return cmp.Compare(a.Lowest, b.Lowest) }).Lowest
	}
	err := a.change(ctx, func(record *checkpoint.Record, now time.Time) {
		record.AddPeriods(a.onRecord(periods, now), now)
		sender.Since, sender.Until, sender.Holding = now.Add(-time.Since(taken)), time.Time{}, a.holding
		if sends {
			sender.Until = now.Add(a.spanLength())
		}
		record.SetSender(sender)
	})
	a.sender = sender
	if err != nil {
		a.keepUnsaved(periods)
	}
	if err != nil && !a.saveFailed { // a database that fails for longer records no outcomes either
		time.AfterFunc(waitStep, a.askToAnnounce)
	} else {
		a.announcement.set(sends)
	}
	a.saveFailed = err != nil
}

// keepUnsaved leaves periods to the next save. Until then, this relay's entry as a sender covers them,
// because a claim writes that entry without any receipts.
func (a *auditor) keepUnsaved(periods []checkpoint.Period) {
	a.unsaved.add(periods...)
	for _, p := range periods {
		a.sender.Since = instant.Earlier(a.sender.Since, a.clock().Add(-time.Since(p.From)))
	}
}

// askToAnnounce has the receipts saved at once, by a new round or by one that waits for an audit.
func (a *auditor) askToAnnounce() {
	a.gate.nudge()
	select {
	case a.announcement.asked <- struct{}{}:
	default:
	}
}

// takePeriods returns those that are not on record yet.
func (a *auditor) takePeriods() []checkpoint.Period {
	a.unsaved.add(a.watch.takeReceipts()...)
	return a.unsaved.take()
}

// onRecord returns this relay's periods with times by the database's clock, and notes them as its own.
func (a *auditor) onRecord(periods []checkpoint.Period, now time.Time) []checkpoint.Period {
	periods = slices.Clone(periods)
	for i := range periods {
		p := &periods[i]
		p.From, p.Until = now.Add(-time.Since(p.From)).Truncate(time.Millisecond), now.Add(-time.Since(p.Until)).Truncate(time.Millisecond)
		p.Hosts = a.hosts
		a.noteOwn(p.Gap("").Until)
	}
	return periods
}

// announceDuring waits for work that can take seconds, such as the audit of a slow server. Batches pass
// meanwhile, and must not wait that long for the announcement.
func (a *auditor) announceDuring(ctx context.Context, work func()) {
	working, finish := context.WithCancel(context.Background())
	go func() {
		defer finish()
		work()
	}()
	for working.Err() == nil { // no save begins after the work, because the next round saves with the gate open
		select {
		case <-working.Done():
		case <-a.announcement.asked:
			if a.sender.Until.IsZero() || a.saveFailed {
				saving, cancel := context.WithTimeout(ctx, patience) // the gate may be closed
				a.save(saving, false, false)
				cancel()
			}
		}
	}
}
