package postgres

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/store/internal/limits"
)

// Compete implements storeapi.Claimer.
//
// The claim's transaction is open while publish runs, at most
// Config.PublishTimeout. A relay that is paused longer than twice that loses the
// connection, and with it the claim: the server's own timeout lets the rows go.
func (s *Store) Compete(ctx context.Context, q storeapi.ClaimQuery, publish func(context.Context, []storeapi.Row) storeapi.Settlement) (claimed storeapi.Claimed, err error) {
	open := s.db.opened.Load()
	if open == nil {
		return claimed, errNotOpen
	}
	if err := s.policies.recheckPolicies(ctx); err != nil {
		return claimed, wrap("claim", err)
	}
	conn, err := s.db.acquire(ctx)
	if err != nil {
		return claimed, wrap("claim", err)
	}
	defer func() { s.db.release(conn, err) }()
	pg := conn.Value

	var rows []storeapi.Row
	d := open.decoder()
	room := q.Room()
	claim := s.claimStatement(ctx, q)
	claim.fields = eventFields(0)
	claim.row = func(v [][]byte) error {
		if len(rows) > 0 && room <= 0 {
			return nil // The row stays locked, but unchanged, until the claim ends.
		}
		rows = append(rows, storeapi.Row{})
		r := &rows[len(rows)-1]
		err := d.row(v, r)
		room -= int64(len(r.Payload))
		return err
	}
	bound, cancel := silence.Bound(ctx, s.db.cfg.StatementTimeout+5*time.Second)
	defer cancel()
	err = pipeline(bound, pg, beginOn(pg, s.db.configure(silence.Of(ctx).ForClaim(s.db.cfg.PublishTimeout), settleSettings), claim))
	if err != nil {
		return claimed, wrap("claim", err)
	}
	if len(rows) == 0 {
		return claimed, wrap("claim", pipeline(bound, pg, []statement{{sql: "ROLLBACK"}}))
	}
	s.db.pool.Settling(len(rows))
	settled := limits.Publish(ctx, s.db.cfg.PublishTimeout, rows, publish)

	// What was accepted is settled whatever has become of ctx: it would be sent
	// again otherwise.
	after, cancel := silence.Bound(context.WithoutCancel(ctx), s.db.cfg.StatementTimeout+5*time.Second)
	defer cancel()
	claimed.Rows = len(rows)
	claimed.Postponed, err = s.settler.postponeClaimedDead(after, pg, &settled)
	if err == nil {
		err = s.settler.settleClaimed(after, pg, settled, open.utf8)
	}
	return claimed, wrap("settle", err)
}

func (s *Store) claimStatement(ctx context.Context, q storeapi.ClaimQuery) statement {
	return statement{sql: s.db.sql.compete, params: []param{
		int4Param(int32(min(max(q.Rows, 1), 1<<20))), texts(q.Without), boolParam(!q.WithoutRetries), s.db.cfg.longestWait(ctx), rowBytes(ctx),
	}}
}
