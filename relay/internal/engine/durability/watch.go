package durability

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/checkpoint"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// watch is what the batches for an [brokerapi.Auditable] share with its auditor. It is safe for concurrent use.
type watch struct {
	receipts receipts

	mu     sync.Mutex
	newest []checkpoint.Period // of each log on record, and those taken since
	news   chan struct{}       // closed when the record has been read again
	held   map[string]error    // by the topic as it was written, or "" for all
	doubts map[string]doubt    // by the topic of a period, or "" for all
	raised int                 // counts the doubts
	// unrecorded says that a dead relay may have sent events of any topic, for which no receipt is on record.
	unrecorded bool
	horizon    time.Time // older periods are not sent again, so nothing waits for their audit
}

// doubt makes a topic's next batch audit first.
type doubt struct {
	// number tells it from a later doubt. It is 0 for none.
	number int
	// holds says that the server may have restarted, so that the topic sends nothing until an audit has an
	// answer. Otherwise a batch has failed, and a short audit looks for a restart that no epoch shows.
	holds bool
}

// recheckTime bounds that short audit.
const recheckTime = time.Second

var errUnaudited = errclass.Unavailable(errclass.Hint(
	errors.New("the topic's stream does not answer whether it still has the earlier events"), "start the servers that hold it"))

// publish also keeps the receipts.
func (a *auditor) publish(ctx context.Context, rt *routing.Route, b driver.Broker, rows []*storeapi.Row, events []driver.Event) []error {
	topics, lowest := a.topicsOf(rows), a.lowest(rows)
	permit, err := a.gate.await(ctx, nil, lowest)
	if err != nil {
		return errclass.SameResult(err, len(events))
	}
	var names []string
	for _, t := range topics {
		if err := a.admit(ctx, rt, permit, t); err != nil {
			return errclass.SameResult(err, len(events))
		}
		names = append(names, periodTopic(t))
	}
	collecting, hasReceipt := a.watch.receipts.collect(ctx, rt, lowest, names...)
	errs := a.gate.send(collecting, permit, b, events)
	for _, name := range names {
		a.watch.note(name, errs)
	}
	if hasReceipt.Load() {
		a.announcement.await(a.askToAnnounce)
	}
	return errs
}

// topicsOf returns one topic for each period of a batch. It has several if they share a destination.
func (a *auditor) topicsOf(rows []*storeapi.Row) (topics []*routing.Topic) {
	for i, row := range rows {
		if i > 0 && row.Topic == rows[i-1].Topic {
			continue
		}
		t := a.cfg.Outbox.Topic(row.Topic, nil)
		if !slices.ContainsFunc(topics, func(o *routing.Topic) bool { return o.Written == t.Written && o.Branch == t.Branch }) {
			topics = append(topics, t)
		}
	}
	return topics
}

// admit says why a batch with events of a topic must not be sent.
func (a *auditor) admit(ctx context.Context, rt *routing.Route, p permit, t *routing.Topic) error {
	if err := a.watch.holdOf(t.Written); err != nil {
		if errors.Is(err, errclass.ErrNotSent) {
			a.watch.awaitNews(ctx)
		}
		return err
	}
	if broker, ok := rt.Adapter.(brokerapi.Auditable); ok {
		return a.recheck(ctx, broker, p, periodTopic(t))
	}
	return nil
}

// recheck audits a topic that is in doubt, and says why its batch must not be sent. That finds a loss which
// the audit of the epoch has not, as when the server was slow or still loading its data, or when another
// node of a cluster restarts.
func (a *auditor) recheck(ctx context.Context, broker brokerapi.Auditable, p permit, topic string) error {
	d, periods := a.watch.doubted(topic)
	if len(periods) == 0 {
		if d.number > 0 {
			a.watch.resolve(topic, d)
		}
		return nil
	}
	asking, began := ctx, time.Now()
	if !d.holds {
		var cancel context.CancelFunc
		asking, cancel = context.WithTimeout(ctx, withinBatch(ctx, recheckTime))
		defer cancel()
	}
	verdicts := broker.Audit(asking, receiptsOf(periods))
	if slices.ContainsFunc(verdicts, brokerapi.Verdict.Restarted) {
		a.gate.miss(p)
		a.watch.awaitNews(ctx)
		return errclass.ErrNotSent
	}
	for i, v := range verdicts {
		mayHaveRestarted := d.holds || v.Fate == brokerapi.Offline
		if mayHaveRestarted && a.watch.speaksFor(periods[i], topic) && a.watch.awaitsAnswer(periods[i], v) {
			a.watch.raise(topic, true)
			return cmp.Or(v.Err, errUnaudited)
		}
	}
	if !d.holds {
		return nil
	}
	a.watch.resolve(topic, d)
	if time.Since(began) > recheckTime { // the next batch has its whole time
		return errclass.ErrNotSent
	}
	return nil
}

func receiptsOf(periods []checkpoint.Period) []brokerapi.Receipt {
	all := make([]brokerapi.Receipt, len(periods))
	for i, p := range periods {
		all[i] = p.Receipt
	}
	return all
}

// holdOf says why a topic must wait for a repetition.
func (w *watch) holdOf(written string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return cmp.Or(w.held[written], w.held[""])
}

// takeReceipts hands the receipts over to be saved. Batches still audit them, until [auditor.follow]
// replaces them together with the holds. So a lost entry is always either audited or held.
func (w *watch) takeReceipts() []checkpoint.Period {
	w.mu.Lock()
	defer w.mu.Unlock()
	taken := w.receipts.take()
	w.newest = slices.Concat(w.newest, taken)
	return taken
}

// doubted returns the doubt about a topic, and the periods to audit for it.
func (w *watch) doubted(topic string) (d doubt, periods []checkpoint.Period) {
	w.mu.Lock()
	defer w.mu.Unlock()
	own, all := w.doubts[topic], w.doubts[""]
	d = doubt{number: max(own.number, all.number), holds: own.holds || all.holds}
	if d.number == 0 {
		return d, nil
	}
	periods = w.receipts.of(topic)
	for _, p := range w.newest {
		if p.Covers(topic) {
			periods = append(periods, p)
		}
	}
	if len(periods) == 0 && len(w.newest) > 0 { // a dead relay may have sent its events, and any period shows a restart
		periods = w.newest[:1]
	}
	return d, periods
}

// speaksFor reports whether the audit of a period decides if events of a topic must be sent again.
func (w *watch) speaksFor(p checkpoint.Period, topic string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return p.Covers(topic) || w.unrecorded
}

// awaitsAnswer reports whether a verdict leaves open that a period must be sent again.
func (w *watch) awaitsAnswer(p checkpoint.Period, v brokerapi.Verdict) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	sameRun := v.Fate == brokerapi.Unanswered && v.Server != "" && v.Server == p.Server
	return !v.Known() && !sameRun && p.Until.After(w.horizon)
}

// awaitNews delays a batch that is turned away, because each return costs a fetch.
func (w *watch) awaitNews(ctx context.Context) {
	w.mu.Lock()
	news := w.news
	w.mu.Unlock()
	xtime.Sleep(ctx, drainPause)
	select {
	case <-news:
	case <-time.After(withinBatch(ctx, time.Second)):
	case <-ctx.Done():
	}
}

// withinBatch shortens a wait so that it leaves a batch most of its time.
func withinBatch(ctx context.Context, wait time.Duration) time.Duration {
	deadline, _ := ctx.Deadline() // a batch always has one
	return min(wait, time.Until(deadline)/4)
}

// raise puts a topic in doubt.
func (w *watch) raise(topic string, holds bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.raised++
	w.doubts[topic] = doubt{number: w.raised, holds: holds || w.doubts[topic].holds}
}

// suspectRestart makes the next batch of a topic audit first, and that of any topic which a dead relay may have sent.
func (w *watch) suspectRestart(topic string) {
	w.raise(topic, true)
	w.raise("", true)
}

// resolve ends the doubt that an audit has answered, but no later one.
func (w *watch) resolve(topic string, answered doubt) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range []string{topic, ""} {
		if w.doubts[name].number <= answered.number {
			delete(w.doubts, name)
		}
	}
}

// note takes the results of a batch.
func (w *watch) note(topic string, errs []error) {
	outage := slices.ContainsFunc(errs, func(err error) bool {
		return err != nil && !errclass.Refused(err) && !errors.Is(err, errclass.ErrHeld)
	})
	if outage {
		w.raise(topic, false)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !outage && !w.doubts[topic].holds {
		delete(w.doubts, topic)
	}
}

// follow tells the batches what the record says. It reports whether a topic is held that was not.
func (a *auditor) follow() (holdsMore bool) {
	record, hosts, w := &a.record, a.hosts, &a.watch
	held := map[string]error{}
	for _, p := range record.Forgotten(hosts) {
		written, _ := naming.CutBranch(p.Topic)
		if p.Refused {
			held[written] = errclass.Unavailable(errclass.Hint(errors.New("earlier events must be sent again first: "+record.Refusal), gapHint))
		} else if held[written] == nil {
			held[written] = errclass.ErrNotSent
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for topic := range held {
		holdsMore = holdsMore || w.held[topic] == nil
	}
	close(w.news)
	w.news = make(chan struct{})
	w.unrecorded = a.hasUnrecorded()
	w.newest = newest(record.Periods, hosts, 1)
	w.held = held
	w.horizon = a.clock().Add(-checkpoint.Horizon)
	return holdsMore
}

// hasUnrecorded reports whether a relay has died with receipts within the last hour.
func (a *auditor) hasUnrecorded() bool {
	now := a.clock()
	recent := func(p checkpoint.Period) bool { return p.At(a.hosts) && now.Sub(p.Until) < checkpoint.Horizon }
	mayBeDead := func(s checkpoint.Sender) bool {
		return s.ID != a.sender.ID && (s.Until.Before(now) || s.Since.Before(a.sawCrash))
	}
	return slices.ContainsFunc(a.record.Unrecorded, recent) || slices.ContainsFunc(a.record.Senders, mayBeDead)
}

// newest returns the last n periods of each topic in each log, unless they are known to be forgotten.
func newest(periods []checkpoint.Period, hosts string, n int) (found []checkpoint.Period) {
	counts := map[logOfTopic]int{}
	for _, p := range slices.Backward(periods) {
		if !p.Forgotten && p.At(hosts) && counts[logOf(p)] < n {
			counts[logOf(p)]++
			found = append(found, p)
		}
	}
	return found
}
