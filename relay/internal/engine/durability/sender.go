package durability

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/stored/checkpoint"
	"github.com/postrider/postrider/internal/text/instant"
)

// Receipts are saved only twice per lease. If a relay dies, its entry as a [checkpoint.Sender] stands for
// those that it has not saved. An idle relay has no entry, so that it need not write. Hence the rule:
//
//	A batch with a receipt returns only while the relay is on record as a sender.
//
// Until then its events are not recorded as delivered, and a successor would send them anyway. The
// exception is a checkpoint that has failed or hung for longer than a batch waits: it stops nothing.
//
// Another relay's repetition reads the history, and waits only for the senders on record. So:
//
//	A relay stays on record until the history has all events that it has delivered.

// save records this relay's receipts. It leaves the database alone if nothing can have changed.
func (a *auditor) save(ctx context.Context, reread, periodic bool) {
	taken := time.Now() // batches pass during the write, and their receipts wait for the next
	periods := a.takePeriods()
	announced, open := !a.sender.Until.IsZero(), a.gaps > 0 || len(a.record.Forgotten(a.hosts)) > 0
	sends := len(periods) > 0 || a.announcement.isWanted()
	outdated := reread || open || a.saveFailed || announced && periodic
	if !sends && !outdated {
		return
	}
	if announced && !sends {
		mayLeave := periodic && (!open || a.holding)
		sends = !mayLeave || !a.isSettled(ctx, a.name)
	}
	if !sends {
		a.announcement.withdraw()
		sends = announced && a.watch.receipts.any() // a batch may have returned before the withdrawal
	}
	sender := a.sender
	sender.Holding = a.holding
	if len(periods) > 0 {
		sender.Lowest = slices.MinFunc(periods, func(a, b checkpoint.Period) int { return cmp.Compare(a.Lowest, b.Lowest) }).Lowest
	}
	err := a.change(ctx, func(record *checkpoint.Record, now time.Time) {
		record.AddPeriods(a.onRecord(periods, now), now)
		sender.Since, sender.Until = now.Add(-time.Since(taken)), time.Time{}
		if sends {
			sender.Until = now.Add(a.spanLength())
		}
		record.SetSender(sender)
	})
	a.sender, a.saveFailed = sender, err != nil
	switch {
	case err != nil:
		a.keepUnsaved(periods)
		if a.announcement.delaysBatches() {
			time.AfterFunc(waitStep, a.askToAnnounce)
		}
	case sends:
		a.confirmSender()
	default:
		a.announcement.confirm(time.Time{})
		if a.announcement.isWanted() {
			a.askToAnnounce()
		}
	}
}

// confirmSender follows a write that has put this relay on record for the length of a span.
func (a *auditor) confirmSender() { a.announcement.confirm(a.read.Add(a.spanLength())) }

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
// meanwhile, and must not wait that long for the announcement. Nor may this relay's entry expire.
func (a *auditor) announceDuring(ctx context.Context, work func()) {
	working, finish := context.WithCancel(context.Background())
	go func() {
		defer finish()
		work()
	}()
	save := func() {
		saving, cancel := context.WithTimeout(ctx, patience) // the gate may be closed
		defer cancel()
		a.save(saving, true, false)
	}
	renewals := time.Tick(a.spanLength() / 3)
	for working.Err() == nil { // no save begins after the work, because the next round saves with the gate open
		select {
		case <-working.Done():
		case <-renewals:
			if !a.sender.Until.IsZero() {
				save()
			}
		case <-a.announcement.asked:
			if a.announcement.isWanted() || a.saveFailed {
				save()
			}
		}
	}
}
