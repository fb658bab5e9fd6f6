package mysql

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/store/internal/limits"
)

// claimer serves competing claims: it takes due rows, has them published and settles them.
type claimer struct {
	db      *client
	settler *settler

	search topicSearch
}

// Compete implements storeapi.Claimer.
//
// The claim's transaction is open while publish runs, at most Config.PublishTimeout. A
// relay that is paused for longer than twice that loses the connection, and with it
// the claim: the server's own timeout lets the rows go.
func (cl *claimer) Compete(ctx context.Context, q storeapi.ClaimQuery, publish func(context.Context, []storeapi.Row) storeapi.Settlement) (claimed storeapi.Claimed, err error) {
	if cl.db.opened.Load() == nil {
		return claimed, errNotOpen
	}
	err = cl.db.on(ctx, work, func(ctx context.Context, c *conn) error {
		c.guard.limits = c.guard.limits.ForClaim(cl.db.cfg.PublishTimeout)
		claiming, cancel := silence.Bound(ctx, cl.db.cfg.StatementTimeout)
		defer cancel()
		rows, err := cl.claimRows(claiming, c, q)
		if err != nil {
			return err
		}
		if claimed.Rows = len(rows); claimed.Rows == 0 {
			return c.query(claiming, "COMMIT")
		}
		cl.db.pool.Settling(claimed.Rows)
		settled := limits.Publish(ctx, cl.db.cfg.PublishTimeout, rows, publish)
		// What was accepted is settled whatever has become of ctx: it would be sent
		// again otherwise.
		after, cancel := silence.Bound(context.WithoutCancel(ctx), cl.db.cfg.StatementTimeout)
		defer cancel()
		if claimed.Postponed, err = cl.settler.postponeLockedDead(after, c, &settled); err != nil {
			return err
		}
		return cl.settler.settleClaimed(after, c, settled)
	})
	return claimed, wrap("claim", err)
}

// claimRows locks due rows: retries, then scheduled ones, then of each topic an equal
// share of the fresh ones.
func (cl *claimer) claimRows(ctx context.Context, c *conn, q storeapi.ClaimQuery) ([]storeapi.Row, error) {
	limit := max(q.Rows, 1)
	claimed := claimedRows{room: q.Room(), decoder: newDecoder(ctx)}
	take := claimed.take
	retries := limit
	if q.WithoutRetries {
		retries = 0
	}
	if err := c.query(ctx, beginWrite+bind(within(ctx, cl.db.sql.claimRetries), cl.db.cfg.longestWait(ctx), bytesList(q.Without), retries), take); err != nil {
		return nil, err
	}
	var topics []string
	scheduled := bind(within(ctx, cl.db.sql.claimScheduled), bytesList(q.Without), limit-claimed.locked)
	err := c.query(ctx, scheduled+";"+bind(cl.db.sql.topics, maxTopics), take, readAll(&topics, text))
	if err == nil {
		topics, _, err = cl.search.choose(ctx, c, &cl.db.sql, topics, wantedRows{without: q.Without, topics: maxTopics})
	}
	if err != nil {
		return nil, err
	}
	rand.Shuffle(len(topics), func(i, j int) { topics[i], topics[j] = topics[j], topics[i] })
	if left := limit - claimed.locked; left > 0 && len(topics) > 0 {
		topics = topics[:min(left, len(topics))]
		statements, readers := make([]string, len(topics)), make([]func(row) error, len(topics))
		for i, topic := range topics {
			statements[i], readers[i] = bind(within(ctx, cl.db.sql.claim), bytesValue(topic), left/len(topics)), take
		}
		if err := c.query(ctx, strings.Join(statements, ";"), readers...); err != nil {
			return nil, err
		}
	}
	return claimed.oldest(), nil
}

// claimedRows collects the rows of a claim, which do not arrive in id order. It keeps the
// oldest rows up to [storeapi.ClaimQuery].Bytes. The other rows stay locked, but unchanged, until
// the claim ends.
type claimedRows struct {
	decoder decoder
	rows    []storeapi.Row // sorted by id while room <= 0
	room    int64          // the bound minus the size of the payloads in rows
	locked  int            // counts the dropped rows too
}

func (c *claimedRows) take(v row) error {
	c.locked++
	if n := len(c.rows); n > 0 && c.room <= 0 && integer(v[0]) > c.rows[n-1].ID.Int() {
		return nil
	}
	var r storeapi.Row
	if err := c.decoder.row(v, &r); err != nil {
		return err
	}
	c.rows = append(c.rows, r)
	if c.room -= int64(len(r.Payload)); c.room <= 0 {
		c.oldest()
	}
	return nil
}

// oldest sorts the rows, drops those after the row that reaches the bound, and returns the rest.
func (c *claimedRows) oldest() []storeapi.Row {
	slices.SortFunc(c.rows, func(a, b storeapi.Row) int { return cmp.Compare(a.ID.Int(), b.ID.Int()) })
	for last := len(c.rows) - 1; last > 0; last-- {
		size := int64(len(c.rows[last].Payload))
		if c.room+size > 0 {
			break
		}
		c.rows, c.room = slices.Delete(c.rows, last, last+1), c.room+size
	}
	return c.rows
}
