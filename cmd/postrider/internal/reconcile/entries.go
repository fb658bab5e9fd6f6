package reconcile

import (
	"context"

	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/dbapi"
)

// EntriesOf returns the entries by which an inbox remembers some events of a producer with the given
// sources, or with any if there is none. An entry can hold more than the event's id, so it reads all entries of the consumer.
func EntriesOf(ctx context.Context, inbox dbapi.InboxReader, consumer string, sources []string, ids []string) (found []string, _ error) {
	r := &records{check: &check{producer: Producer{Sources: sources}}, claims: entries{reader: inbox, name: consumer}}
	for _, id := range ids {
		r.check.events.add(record{id: consume.RowEventID(id)})
	}
	r.check.events.seal()
	for p := (dbapi.InboxPage{Limit: pageRows}); ; {
		page, err := r.claims.page(ctx, p)
		if err != nil {
			return nil, err
		}
		if len(page) == 0 && p.After == "" {
			return nil, operate.Refuse("check --consumer and --consumer-database; if both are right, there is nothing to forget", "the inbox has no entry of consumer %q", consumer)
		}
		for _, entry := range page {
			p.After = entry.Identity
			_, id := r.cutSource(entry.Identity)
			if r.match(entry.Identity, claimed) != nil || len(sources) == 0 && r.find(id) != nil {
				found = append(found, entry.Identity)
			}
		}
		if len(page) < p.Limit {
			return found, nil
		}
	}
}
