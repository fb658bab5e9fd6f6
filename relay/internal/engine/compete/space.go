package compete

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/settle"
)

// unwritten owns the outcomes of the claims that the database had no space to commit. Without it, each
// claim would send the same events again. It follows the rules of package settle: deliveries are
// written alone, and a failed event is not sent again before its attempt has been recorded.
type unwritten struct {
	deliveries, failures settle.Outcomes
	failed               map[storeapi.RowID]storeapi.Ref
	byTopic              map[string]int // counts them
	nextTry              time.Time      // of the failures
}

// keep takes the outcomes of a claim that was rolled back.
func (u *unwritten) keep(o *settle.Outcomes, rows []storeapi.Row) {
	if u.failed == nil {
		u.failed, u.byTopic = map[storeapi.RowID]storeapi.Ref{}, map[string]int{}
	}
	byID := map[storeapi.RowID]*storeapi.Row{}
	for i := range rows {
		byID[rows[i].ID] = &rows[i]
	}
	s := o.Settlement(driver.Fence{})
	for _, m := range s.Marks {
		if settle.MustBeWritten(m, byID[m.ID]) {
			u.failures.Add(buffer.Verdict{Mark: m})
			u.failed[m.ID] = m.Ref
			u.byTopic[byID[m.ID].Topic]++
		}
	}
	for _, d := range s.Dead {
		u.failures.Add(buffer.Verdict{Death: &d})
		u.failed[d.ID] = d.Ref
		u.byTopic[byID[d.ID].Topic]++
	}
	u.deliveries = o.OnlyDeliveries()
}

func (u *unwritten) has(row *storeapi.Row) bool {
	ref, failed := u.failed[row.ID]
	return failed && ref.EventID == row.EventID
}

// mostPassed bounds the rows that a claim takes only to get past them.
const mostPassed = 5000

// Locks reports the failed events that wait for space.
func (c *Competitor) Locks() (all []selfreport.Lock) {
	for topic, events := range c.unwritten.byTopic {
		all = append(all, selfreport.Lock{Topic: topic, Keys: events, Holder: selfreport.FullDisk})
	}
	return all
}

// writeUnwritten comes before each claim, which must not be made after an error.
func (c *Competitor) writeUnwritten(ctx context.Context) error {
	u := &c.unwritten
	if err := c.write(ctx, &u.deliveries); err != nil || time.Now().Before(u.nextTry) {
		return err
	}
	err := c.write(ctx, &u.failures)
	if errclass.IsNoSpace(err) {
		u.nextTry = time.Now().Add(time.Second)
		return nil
	}
	if err == nil {
		u.failed, u.byTopic = nil, nil
	}
	return err
}

// forgetDeliveries is for a relay that makes no further claim. Another sends those events again.
func (c *Competitor) forgetDeliveries() {
	c.unwritten.deliveries = settle.Outcomes{}
	c.closeClaim()
}

func (c *Competitor) write(ctx context.Context, o *settle.Outcomes) error {
	if o.Len() == 0 {
		return nil
	}
	ctx, cancel := silence.Bound(ctx, claimTimeout)
	defer cancel()
	result, err := c.store.Settle(ctx, o.Settlement(driver.Fence{}))
	if err == nil {
		o.Count(c.Metrics, result)
		*o = settle.Outcomes{}
	}
	return err
}
