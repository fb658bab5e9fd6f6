package mysql

import (
	"context"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// check is what the table says about rows from the log, and about the other rows of their keys.
type check struct {
	relay.Fetched // only Now and Paused

	listsPauses bool
	left        int // of the limit
	ready       map[relay.RowID]summary
	// unusual says that a key is held, something was paused, another server has answered, or the
	// list is too long.
	unusual bool
}

// summary is what a check compares of a row.
type summary struct {
	event                outbox.ID
	key                  relay.Key
	generation, attempts int
	payload              any // its CRC-32, or nil
}

func summaryOf(r *relay.Row) summary {
	s := summary{event: r.EventID, key: r.Key, generation: r.Generation, attempts: r.Attempts}
	if r.Payload != nil {
		s.payload = int64(crc32.ChecksumIEEE(r.Payload))
	}
	return s
}

// run takes one round trip and one snapshot.
func (k *check) run(ctx context.Context, db *client, offers []offer) error {
	opened := db.opened.Load()
	if opened == nil {
		return errNotOpen
	}
	var ids, keyless []int64
	keys, topics := map[string]bool{}, map[string]bool{}
	for i := range offers {
		o := &offers[i]
		ids = append(ids, o.ID.Int())
		if o.Key.Key == "" {
			keyless = append(keyless, o.ID.Int())
		} else {
			keys[o.Key.Key], topics[o.Topic] = true, true
		}
	}
	var statements []statement
	ask := func(query string, values ...any) {
		values = append([]any{rawSQL(identityOf(opened.server)), intList(ids)}, values...)
		statements = append(statements, statement{bind(controlsFor(ctx, query), values...), func(v row) error { k.read(v, opened); return nil }})
	}
	if len(keys) > 0 {
		ask(db.sql.checkKeys, bytesList(slices.Collect(maps.Keys(keys))), bytesList(slices.Collect(maps.Keys(topics))), k.left)
	}
	if len(keyless) > 0 {
		ask(db.sql.checkIDs, intList(keyless))
	}
	if k.listsPauses {
		statements = append(statements, statement{controlsFor(ctx, db.sql.paused), readControl(&k.Paused)})
	}
	k.ready = make(map[relay.RowID]summary, len(offers))
	ctx, cancel := context.WithTimeout(ctx, db.cfg.StatementTimeout)
	defer cancel()
	return db.on(ctx, work, func(ctx context.Context, c *conn) error {
		if len(statements) == 1 {
			return c.queryAlone(ctx, statements...)
		}
		return c.queryAll(ctx, beginRead, append(statements, statement{text: "COMMIT"}))
	})
}

// read takes a row of queryChecked.
func (k *check) read(v row, server *facts) {
	const ready, held = 0, 2
	k.left--
	k.Now = moment(v[0])
	k.unusual = k.unusual || k.left <= 0 || text(v[1]) != server.identity || isReadOnly(variable(v[2])) ||
		integer(v[3]) != 0 && !k.listsPauses || integer(v[8]) == held
	if integer(v[8]) == ready {
		event, _ := outbox.ParseID(text(v[5])) // a malformed id differs from that of the log
		k.ready[relay.IntID(integer(v[4]))] = summary{event, relay.Key{Topic: text(v[6]), Key: text(v[7])}, int(integer(v[9])), int(integer(v[10])), v[11]}
	}
}
