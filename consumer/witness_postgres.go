package consumer

import (
	"context"
	"fmt"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/receive/sourcelog"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

// PostgreSQL looks for one witness and claims the event in one statement, so the witness costs no
// round trip. The answer is the number of rows: 0 for a duplicate, 1 for a new event, and more if the
// witness is missing, whatever the event is. A count comes back from Exec, with which package
// pgxinbox sends BEGIN too. RETURNING names no column, and so needs no privilege to read the inbox.
const (
	claimInCTE = insertClaim + ` ON CONFLICT DO NOTHING RETURNING 1`

	claimAfterEvent = `WITH lost AS (
    INSERT INTO {{inbox}} (consumer, identity) VALUES ($1::text, $3::text) ON CONFLICT DO NOTHING RETURNING 1
), claimed AS (` + claimInCTE + `)
SELECT FROM lost UNION ALL SELECT FROM lost UNION ALL SELECT FROM claimed`

	claimAfterPosition = `WITH lost AS (
    SELECT WHERE NOT EXISTS (
        SELECT FROM {{inbox_version}} WHERE consumer = $1::text AND topic = $3::text AND key = $4::text AND version >= $5::bigint)
), claimed AS (` + claimInCTE + `)
SELECT FROM lost UNION ALL SELECT FROM lost UNION ALL SELECT FROM claimed`
)

// witnessQueries are empty for the other dialects.
type witnessQueries struct{ afterEvent, afterPosition string }

func witnessQueriesOf(d *sqldialect.Dialect, n outbox.Names) (q witnessQueries) {
	if d.Name == outbox.Postgres {
		q.afterEvent, q.afterPosition = n.Expand(d.Name, claimAfterEvent), n.Expand(d.Name, claimAfterPosition)
	}
	return q
}

// witnessedClaim returns no query if the inbox has more to do than to insert the id, or if there is
// not exactly one witness.
func (s *sqlInbox) witnessedClaim(w witness, m inbox.Message) (query string, args []any) {
	switch {
	case s.cfg.Inbox.Versions != inbox.VersionsIgnored, inbox.Check(s.cfg.Consumer, m.ID) != nil:
	case w.position <= 0 && len(w.events) == 1:
		return s.witnesses.afterEvent, []any{s.cfg.Consumer, m.ID, w.events[0]}
	case w.position > 0 && len(w.events) == 0:
		return s.witnesses.afterPosition, []any{s.cfg.Consumer, m.ID, sourcelog.PositionTopic, w.partition, w.position}
	}
	return "", nil
}

func (t *sqlTx) processWitnessed(ctx context.Context, query string, args []any, fn func(context.Context) error) error {
	rows, err := sqldialect.Affected(t.tx.ExecContext(ctx, query, args...))
	switch {
	case err != nil:
		return fmt.Errorf("claim the event in the inbox: %w", err)
	case rows == 0:
		return nil
	case rows == 1:
		return t.Guard(ctx, fn)
	}
	return errEventsLost
}
