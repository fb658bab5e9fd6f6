package reconcile

import (
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/outbox/inbox"
)

// lookupEntries is the number of identities in one query.
const lookupEntries = 500

// lookUp is [records.read] for a few events, at a cost that does not depend on the size of the
// tables. It finds most records, but cannot prove that there is none. since is a time before which
// the events had no outcome in the queue. waiting says whether to read the queue's outbox.
func (r *records) lookUp(ctx context.Context, ids []string, since time.Time, waiting bool) error {
	if r.hasQueue {
		if err := r.followQueue(ctx, r.byQueueClock(since), waiting); err != nil {
			return err
		}
	}
	if !r.hasInbox {
		return nil
	}
	found, err := r.lookUpEntries(ctx, ids, claimed)
	if err != nil {
		return err
	}
	var qualified []string
	for _, id := range ids {
		if !r.find(id).has(claimed) {
			for _, source := range r.check.producer.Sources {
				qualified = append(qualified, source+" "+id)
			}
		}
	}
	more, err := r.lookUpEntries(ctx, qualified, claimed)
	if err == nil && !r.behindQueue {
		_, err = r.lookUpEntries(ctx, append(found, more...), inboxDead)
	}
	return err
}

func (r *records) followQueue(ctx context.Context, since time.Time, waiting bool) error {
	if !waiting { // one handled copy proves nothing while another waits, and a role may not see the branches
		branches, err := r.Queue.Branches(ctx)
		waiting = err != nil || len(branches) > 0
	}
	if waiting {
		if err := r.readRows(ctx, operate.Pending, time.Time{}); err != nil {
			return err
		}
	}
	if err := r.readRows(ctx, operate.Dead, since); err != nil {
		return err
	}
	return r.readOutcomes(ctx, since)
}

// lookUpEntries marks the events of the identities that the inbox has, and returns those identities.
func (r *records) lookUpEntries(ctx context.Context, identities []string, mark marks) (found []string, _ error) {
	identities = slices.DeleteFunc(slices.Clone(identities), func(id string) bool { return inbox.Check(r.claims.name, id) != nil })
	step := r.check.progress("the entries of new events")
	for some := range slices.Chunk(identities, lookupEntries) {
		page, err := r.claims.page(ctx, dbapi.InboxPage{Dead: mark == inboxDead, Among: some, Limit: len(some)})
		if err != nil {
			return nil, err
		}
		for _, entry := range page {
			step()
			if event := r.match(entry.Identity, mark); event != nil {
				r.markEntry(event, entry, mark)
				found = append(found, entry.Identity)
			}
		}
	}
	return found, nil
}
