package memory

import (
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// Compete implements [storeapi.Claimer]. A claimed row is passed over by the
// others until its claim ends, like a locked one with SKIP LOCKED.
func (s *Store) Compete(ctx context.Context, q storeapi.ClaimQuery, publish func(context.Context, []storeapi.Row) storeapi.Settlement) (storeapi.Claimed, error) {
	claimed, err := call(ctx, s, "Compete", func() ([]*record, error) {
		var out []*record
		v, room := viewOf(ctx), q.Room()
		for _, r := range s.tables.rows {
			due := r.ready() || r.held != "" && !r.waits(v) || r.scheduled() && !r.Available.After(v.now)
			if r.held == storeapi.HeldRetry && q.WithoutRetries {
				continue
			}
			if len(out) < q.Rows && due && !r.claimed && !slices.Contains(q.Without, r.Topic) {
				r.claimed = true
				out = append(out, r)
				if room -= int64(len(r.within(v).Payload)); room <= 0 {
					break
				}
			}
		}
		return out, nil
	})
	if err != nil || len(claimed) == 0 {
		// A lost reply is a lost connection, so the claim ends with it.
		s.unclaim(claimed)
		return storeapi.Claimed{}, err
	}
	defer s.unclaim(claimed)
	rows := make([]storeapi.Row, len(claimed))
	for i, r := range claimed {
		rows[i] = r.load(viewOf(ctx))
	}
	settlement := publish(ctx, rows)
	// What was accepted is settled also when ctx is done by now.
	_, err = call(context.WithoutCancel(ctx), s, "Commit", func() (storeapi.Settled, error) {
		return s.tables.settle(settlement, time.Now()), nil
	})
	return storeapi.Claimed{Rows: len(claimed)}, err
}

// SetPaused implements [storeapi.Pauser].
func (s *Store) SetPaused(ctx context.Context, c storeapi.Control) error {
	return exec(ctx, s, "SetPaused", func() error {
		s.tables.addControls(c)
		return nil
	})
}

func (s *Store) unclaim(rows []*record) {
	s.Database.mu.Lock()
	defer s.Database.mu.Unlock()
	for _, r := range rows {
		r.claimed = false
	}
}
