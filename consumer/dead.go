package consumer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// class says why an event is a dead letter: the column of that name.
type class string

const (
	classRejected  class = "rejected"  // its handler refused it as often as MaxAttempts allows
	classPermanent class = "permanent" // its handler said that no other try will help
	classPanic     class = "panic"     // its handler panicked
	classCrash     class = "crash"     // the process ended in its handler as often as MaxCrashes allows
	classForeign   class = "foreign"   // it is no event of Postrider's
)

// The dead letter's row and the inbox row commit together: a repeat of the message is
// then a repeat like any other. Headers and payload are the message's, as it came, so that
// [Consumer.Revive] has an event that lacks nothing. Arguments are only texts, bytes and integers, which
// every driver passes on alike.
const insertDead = `INTO {{inbox_dead}} (consumer, identity, topic, key, type, content_type, headers, payload, attempts, class, cause)
VALUES ($1::text, $2::text, $3::text, $4::text, $5::text, $6::text, $7::text::jsonb, $8::bytea, $9::bigint, $10::text, $11::text)`

// graves are the statements of a dialect for dead letters.
type graves struct{ bury, find, remove string }

func gravesOf(d *sqldialect.Dialect, n outbox.Names) graves {
	const from = "FROM {{inbox_dead}} WHERE consumer = $1::text AND identity = $2::text"
	return graves{
		bury: d.Static(n, d.InsertIgnore.Of(insertDead)),
		// The last column tells a tombstone from 0 bytes, which SQLite's driver reads alike.
		find:   d.Static(n, "SELECT topic, coalesce(content_type, ''), coalesce("+d.JSONText.Of("headers")+", '{}'), payload, payload IS NULL\n"+from),
		remove: d.Static(n, "DELETE "+from),
	}
}

// buried writes a dead letter. Its error is never the event's: it is tried again until
// it succeeds, and the message is not acknowledged before.
func (c *Consumer) buried(ctx context.Context, j *job, r *refusal) error {
	e, cause := &j.event, conceal(r, &j.event)
	attempts := c.tries.get(e.ID) + j.crashes
	bury := func(ctx context.Context, tx *transaction) error {
		_, err := tx.ExecContext(ctx, c.graves.bury, c.cfg.Name, e.ID, storable(e.Topic), storable(e.Key), orNull(storable(e.Type)),
			orNull(storable(j.ContentType)), headersJSON(j.Headers), payloadArg(j.Payload), int64(attempts), string(r.class), cause)
		return err
	}
	buried, err := c.transact(ctx, e, bury)
	if err == nil && !buried && j.torn {
		buried, err = true, c.inTransaction(ctx, bury)
	}
	if own, ok := errors.AsType[*refusal](err); ok {
		err = own.err
	}
	if err != nil {
		return fmt.Errorf("write a dead letter: %w", err)
	}
	if !buried { // a copy of it was, or was applied
		c.counts.repeated.Add(1)
		return nil
	}
	c.counts.dead.Add(1)
	c.cfg.Logger.Error("dead letter", "topic", e.Topic, "key", c.safeKey(e), "event", e.ID,
		"class", string(r.class), "attempts", attempts, "error", cause)
	return nil
}

// storable is a text as every database holds one.
func storable(s string) string {
	return strings.ReplaceAll(strings.ToValidUTF8(s, "\uFFFD"), "\x00", "\uFFFD")
}

func orNull(s string) any {
	if s == "" {
		return nil
	}
	return s
}

func payloadArg(p []byte) any {
	if p == nil {
		return nil
	}
	return p
}

func headersJSON(headers map[string]string) any {
	if len(headers) == 0 {
		return nil
	}
	clean := make(map[string]string, len(headers))
	for name, value := range headers {
		clean[storable(name)] = storable(value)
	}
	text, _ := json.Marshal(clean) // a map of strings cannot fail
	return string(text)
}
