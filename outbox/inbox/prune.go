package inbox

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/postrider/postrider/outbox"
)

// Forget removes events from the consumer's memory, in tx, so that they are applied
// again when they come again: after a replay that shall have an effect. It returns
// how many of them were remembered. The versions of subjects stay.
func (i *Inbox) Forget(ctx context.Context, tx outbox.Tx, consumer string, ids ...string) (forgotten int64, err error) {
	if tx == nil {
		return 0, ErrNoTransaction
	}
	if len(ids) == 0 {
		return 0, nil
	}
	if err := Check(consumer, ids...); err != nil {
		return 0, err
	}
	list, _ := json.Marshal(ids) // strings cannot fail
	forgotten, err = i.sql.forget.exec(ctx, tx, consumer, string(list))
	if err != nil {
		return 0, fmt.Errorf("forget %d events of consumer %q: %w", len(ids), consumer, err)
	}
	return forgotten, nil
}

// Retention says how long a consumer remembers what it has applied. A repeat that
// comes later is applied again, so it must be longer than anything that repeats.
type Retention struct {
	// Keep is the age from which an event is forgotten. Default Replay and
	// Redelivery together, which is also the least.
	Keep time.Duration
	// Replay is how long after its delivery an event can be replayed: the retention
	// of the producers' outboxes. Default 24h, which is theirs.
	Replay time.Duration
	// Redelivery is how long the broker can deliver a message again: the retention
	// of its stream, topic or queue and of the dead letters behind it. Required.
	Redelivery time.Duration
}

// ErrRetention is returned by Prune for a retention in which repeats would be
// applied again. Nothing was removed.
var ErrRetention = errors.New("inbox: retention")

// Age returns the age from which an event is forgotten, or [ErrRetention].
func (r Retention) Age() (time.Duration, error) {
	r.Replay = cmp.Or(r.Replay, 24*time.Hour)
	r.Keep = cmp.Or(r.Keep, r.Replay+r.Redelivery)
	return r.Keep, r.validate()
}

func (r Retention) validate() error {
	switch {
	case r.Redelivery <= 0:
		return fmt.Errorf("%w: say how long the broker can deliver a message again", ErrRetention)
	case r.Replay < 0:
		return fmt.Errorf("%w: replay %s: negative", ErrRetention, r.Replay)
	case r.Keep < r.Replay+r.Redelivery:
		return fmt.Errorf("%w: keep %s: events that are replayed for %s and delivered again for %s would be applied twice; keep at least %s",
			ErrRetention, r.Keep, r.Replay, r.Redelivery, r.Replay+r.Redelivery)
	}
	return nil
}

// PrunedEarly is the name under which an inbox lists the consumers that were pruned with a
// retention below a day. "postrider reconcile" then does not take their recent events for missing.
const PrunedEarly = "postrider:pruned"

// LostEntries follows a consumer's name in an entry under [PrunedEarly], once any prune has removed
// some of its entries. "postrider rebuild" then knows that the inbox no longer lists all its events.
const LostEntries = "\tlost entries"

// Prune forgets the consumer's events that are older than the retention, and returns
// how many there were. Run it daily, say, by one process or several.
//
// It walks along the primary key and looks at a thousand rows in each statement,
// which is a transaction of its own: so it needs no index that every consumer would
// pay for, holds no lock for long, and can be stopped at any time.
//
// If the role may insert, it adds an entry under [PrunedEarly] before it removes anything, and
// another for a retention below a day. Without INSERT, "postrider rebuild" cannot tell that entries are gone.
//
// For a pool of pgx: stdlib.OpenDBFromPool.
func (i *Inbox) Prune(ctx context.Context, db *sql.DB, consumer string, r Retention) (removed int64, err error) {
	keep, err := r.Age()
	if err != nil {
		return 0, err
	}
	if err := Check(consumer); err != nil {
		return 0, err
	}
	if keep < 24*time.Hour {
		if err := i.recordPrune(ctx, db, consumer); err != nil {
			return 0, fmt.Errorf("prune consumer %q: %w", consumer, err)
		}
	}
	for after, marked := "", false; ; {
		var last sql.NullString
		if err := db.QueryRowContext(ctx, i.sql.page.text, consumer, after).Scan(&last); err != nil {
			return removed, fmt.Errorf("prune consumer %q: %w", consumer, i.sql.page.explain(err))
		}
		if !last.Valid {
			return removed, nil
		}
		if !marked {
			if err := db.QueryRowContext(ctx, i.sql.anyOld.text, consumer, after, last.String, keep.Milliseconds()).Scan(&marked); err != nil {
				return removed, fmt.Errorf("prune consumer %q: %w", consumer, i.sql.anyOld.explain(err))
			}
			if !marked {
				after = last.String
				continue
			}
			if err := i.recordPrune(ctx, db, consumer+LostEntries); err != nil {
				return removed, fmt.Errorf("prune consumer %q: %w", consumer, err)
			}
		}
		rows, err := i.prunePage(ctx, db, consumer, after, last.String, keep.Milliseconds())
		if err != nil {
			return removed, fmt.Errorf("prune consumer %q: %w", consumer, err)
		}
		removed += rows
		after = last.String
	}
}

// recordPrune adds an entry under [PrunedEarly]. A role with only SELECT and DELETE may prune without
// one, and the next statement reports a missing table.
func (i *Inbox) recordPrune(ctx context.Context, db *sql.DB, entry string) error {
	_, err := i.sql.insert.exec(ctx, db, PrunedEarly, entry)
	if e, ok := errors.AsType[*TableError](err); ok && e.Hint != "" { // only those two have a hint
		return nil
	}
	return err
}

// prunePage removes what is old of the identities behind after, up to last.
func (i *Inbox) prunePage(ctx context.Context, db *sql.DB, consumer, after, last string, keep int64) (int64, error) {
	if i.sql.old.text == "" {
		return i.sql.prune.exec(ctx, db, consumer, after, last, keep)
	}
	rows, err := db.QueryContext(ctx, i.sql.old.text, consumer, after, last, keep)
	if err != nil {
		return 0, i.sql.old.explain(err)
	}
	defer rows.Close() //nolint:errcheck // Err says what went wrong
	var ids []string
	for rows.Next() {
		var id string
		if err := rows.Scan(&id); err != nil {
			return 0, err
		}
		ids = append(ids, id)
	}
	if err := rows.Err(); err != nil || len(ids) == 0 {
		return 0, err
	}
	list, _ := json.Marshal(ids) // strings cannot fail
	return i.sql.prune.exec(ctx, db, consumer, string(list), keep)
}
