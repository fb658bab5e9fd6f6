package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

func TestHandmade(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	s := &story{pg: pg, url: pg.Database(t), guide: readGuide(t, "From an outbox of your own"), route: relay.Route{Format: "raw"}}
	pg.Exec(t, s.url, s.guide.step(t, "the old table"))
	s.write = func(ctx context.Context, tx pgx.Tx, f fact) error {
		_, err := tx.Exec(ctx, `INSERT INTO events (event_id, aggregate_id, event_type, payload) VALUES ($1, $2, 'order.changed', $3)`, f.id, f.key, f.payload())
		return err
	}
	s.old = func(ctx context.Context, deliver func(message)) error { return pollEvents(ctx, s, deliver) }
	s.left = func(ctx context.Context) (int, error) { return s.count(ctx, s.guide.step(t, "what is left")) }
	s.read = func(e relay.Event) message {
		return received(e.Headers["event-id"], e.Destination, list(e.Headers, "event-id"), e.Payload)
	}
	s.want = func(f fact) message { return message{fact: f, topic: "orders", payload: f.jsonb()} }
	s.run(t)
}

// pollEvents is the worker that teams write.
func pollEvents(ctx context.Context, s *story, deliver func(message)) error {
	for ctx.Err() == nil {
		tx, err := s.pool.Begin(context.WithoutCancel(ctx))
		if err != nil {
			return err
		}
		n, err := pollOnce(context.WithoutCancel(ctx), tx, deliver)
		if err != nil {
			return err
		}
		if n == 0 {
			time.Sleep(5 * time.Millisecond)
		}
	}
	return nil
}

func pollOnce(ctx context.Context, tx pgx.Tx, deliver func(message)) (int, error) {
	defer tx.Rollback(ctx) // after the commit there is nothing to roll back
	rows, err := tx.Query(ctx, `SELECT id, event_id::text, payload::text FROM events WHERE published_at IS NULL ORDER BY id LIMIT 100 FOR UPDATE`)
	if err != nil {
		return 0, err
	}
	var ids []int64
	var id int64
	var eventID, payload string
	if _, err := pgx.ForEachRow(rows, []any{&id, &eventID, &payload}, func() error {
		ids = append(ids, id)
		deliver(received(eventID, "orders", "", []byte(payload)))
		return nil
	}); err != nil {
		return 0, err
	}
	if _, err := tx.Exec(ctx, `UPDATE events SET published_at = now() WHERE id = ANY($1)`, ids); err != nil {
		return 0, err
	}
	return len(ids), tx.Commit(ctx)
}

// payload is what the application writes.
func (f fact) payload() string { return fmt.Sprintf(`{"version":%d,"key":%q}`, f.version, f.key) }

// jsonb is what PostgreSQL makes of it in a column of that type.
func (f fact) jsonb() string { return fmt.Sprintf(`{"key": %q, "version": %d}`, f.key, f.version) }

// received reads the event back out of its message.
func received(id, topic, headers string, payload []byte) message {
	m := message{fact: fact{id: id}, topic: topic, headers: headers, payload: string(payload)}
	var body struct {
		Version int
		Key     string
	}
	if json.Unmarshal(payload, &body) == nil {
		m.version, m.key = body.Version, body.Key
	}
	return m
}

func sortJoin(list []string) string {
	slices.Sort(list)
	return strings.Join(list, " ")
}
