package sqlops

import (
	"context"
	"fmt"
	"strconv"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate"
)

// finder adds [operate.Finder] to the reader of Postrider's own tables.
type finder struct{ eventReader }

var _ operate.Finder = finder{}

// fromOutbox reads pending events. The row's state is decided by the database's
// clock. By id it uses the primary key, by event id or key it reads the outbox,
// which is nearly empty in a healthy system.
func (f finder) fromOutbox() string {
	return `
SELECT id, ` + f.sql().Cast("event_id", "text") + `, generation, topic, key, coalesce(type, ''),
       CASE WHEN held IS NOT NULL THEN 'held'
            WHEN ` + f.until("available_at") + ` > 0 THEN 'scheduled' ELSE 'pending' END,
       ` + heldState + `, -` + f.until("queued_at") + `,
       coalesce(CASE WHEN held IS NOT NULL THEN ` + f.until("retry_at") + ` ELSE ` + f.until("available_at") + ` END, 0.0),
       attempts, coalesce(` + heldCause + `, ''), '', 0.0, ` + f.sql().Failures + `, 0.0
FROM {{outbox}}`
}

// fromDelivered reads the history. [Database.LookUp] says which part of it.
func (f finder) fromDelivered() string {
	first, _ := f.firstDelivery(operate.Delivered)
	return `
SELECT id, ` + f.sql().Cast("event_id", "text") + `, generation, topic, key, coalesce(type, ''), 'delivered', '',
       -` + f.until("queued_at") + `, 0.0, attempts, coalesce(last_error, ''), '', -` + f.until("delivered_at") + `, '',
       CASE WHEN ` + first + ` < delivered_at THEN -` + f.until(first) + ` ELSE 0.0 END
FROM {{delivered}}`
}

// fromDead reads the dead letters, by id with the primary key.
func (f finder) fromDead() string {
	return `
SELECT id, ` + f.sql().Cast("event_id", "text") + `, generation, topic, key, coalesce(type, ''), 'dead', '',
       -` + f.until("queued_at") + `, 0.0, attempts, cause, cause_class, -` + f.until("died_at") + `, '', 0.0
FROM {{dead}}`
}

func (f finder) Find(ctx context.Context, named operate.Filter) ([]operate.EventStatus, error) {
	if err := f.checkVisible(ctx, "{{outbox}}", "{{dead}}"); err != nil {
		return nil, err
	}
	var arg any
	where := " WHERE event_id = " + f.sql().Cast("$1", "uuid")
	if len(named.Rows) > 0 {
		where, arg = " WHERE id = $1", named.Rows[0]
	} else {
		arg = named.EventIDs[0].String()
	}
	const order = " ORDER BY generation DESC, id LIMIT 1000" // an event has a row for each branch
	var events []operate.EventStatus
	for _, from := range []string{f.fromOutbox(), f.fromDead()} {
		found, err := f.events(ctx, f.DB, from+where+order, arg)
		if err != nil {
			return nil, err
		}
		events = append(events, found...)
	}
	err := f.LookUp(ctx, named, func(q sqldialect.Conn, condition string) (bool, error) {
		found, err := f.events(ctx, q, f.fromDelivered()+where+" AND "+condition+order, arg)
		events = append(events, found...)
		return len(events) > 0, err
	})
	if err == nil && len(events) == 0 {
		err = f.checkVisible(ctx, "{{delivered}}")
	}
	if err != nil {
		return nil, err
	}
	return events, nil
}

// due is the condition for the rows of the outbox that are not scheduled for later.
func (f finder) due() string {
	return "(held IS NOT NULL OR available_at IS NULL OR " + f.until("available_at") + " <= 0)"
}

func (f finder) Head(ctx context.Context, topic, key string) (head operate.EventStatus, ok bool, err error) {
	query := f.fromOutbox() + " WHERE topic = $1 AND key = $2 AND " + f.due() + " ORDER BY id LIMIT 1"
	events, err := f.events(ctx, f.DB, query, topic, key)
	if err != nil || len(events) == 0 {
		return operate.EventStatus{}, false, err
	}
	return events[0], true, nil
}

func (f finder) Backlogs(ctx context.Context, topic, key string) ([]operate.KeyBacklog, error) {
	if err := f.checkVisible(ctx, "{{outbox}}", "{{dead}}"); err != nil {
		return nil, err
	}
	all, firstDue := operate.KeyBacklogs{}, map[string]int64{}
	err := f.each(ctx, "events of a key", `
		SELECT topic, count(*), 0, coalesce(min(CASE WHEN `+f.due()+` THEN id END), 0) FROM {{outbox}} WHERE key = $1 GROUP BY topic
		UNION ALL SELECT topic, 0, count(*), 0 FROM {{dead}} WHERE key = $1 GROUP BY topic`,
		[]any{key}, func(scan sqldialect.Scan) error {
			var stored string
			var pending, dead, first int64
			err := scan(&stored, &pending, &dead, &first)
			all.Of(stored).Pending += pending
			all.Of(stored).Dead += dead
			if first != 0 {
				firstDue[stored] = first
			}
			return err
		})
	if err != nil {
		return nil, err
	}
	backlogs := all.Sorted(topic)
	for i, b := range backlogs {
		if id, ok := firstDue[b.StoredTopic]; ok {
			if backlogs[i].Head, err = f.headAt(ctx, b.StoredTopic, key, id); err != nil {
				return nil, err
			}
		}
	}
	return backlogs, nil
}

// headAt returns the head of a key, and searches for it only if the row id has left meanwhile.
func (f finder) headAt(ctx context.Context, topic, key string, id int64) (*operate.EventStatus, error) {
	events, err := f.events(ctx, f.DB, f.fromOutbox()+" WHERE id = $1", id)
	if err != nil {
		return nil, err
	}
	if len(events) > 0 {
		return &events[0], nil
	}
	head, ok, err := f.Head(ctx, topic, key)
	if !ok {
		return nil, err
	}
	return &head, nil
}

func (f finder) events(ctx context.Context, q sqldialect.Conn, query string, args ...any) ([]operate.EventStatus, error) {
	var events []operate.EventStatus
	err := f.query(ctx, q, query, args, func(scan sqldialect.Scan) error {
		var e operate.EventStatus
		err := scan(&e.Place, &e.EventID, &e.Generation, &e.Topic, &e.Key, &e.Type, &e.State, &e.Held,
			&e.QueuedSeconds, &e.DueInSeconds, &e.Attempts, &e.Cause, &e.CauseClass, &e.EndedSeconds, failuresText{&e.Cause, &e.Failures},
			&e.FirstDeliveredSeconds)
		e.ID, e.UUID = strconv.FormatInt(e.Place, 10), e.EventID
		e.Topic, e.Branch = naming.CutBranch(e.Topic)
		if e.State == string(operate.Delivered) {
			if e.Cause == storeapi.DroppedNote {
				e.State = string(operate.Dropped)
			}
			e.Cause = ""
		}
		events = append(events, e)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("events: %w", err)
	}
	return events, nil
}
