package adopted

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

// Leases are Postrider's store's. What is added is the mapping: two relays that read the
// same table in different ways would not agree on what an event is, or which rows
// are, so the second stands by. Its claim mode carries a hash of the mapping.

// Join implements storeapi.Leaser.
func (s *Store) Join(ctx context.Context, m driver.Member) (driver.Fence, error) {
	// The ledger asks whether a relay was here before, so it begins before this one leaves a trace.
	s.used.NoteOtherRelays(true) // until a renewal shows otherwise
	if sess := s.session.Load(); sess != nil {
		if err := sess.namer.Begin(ctx); err != nil {
			return driver.Fence{}, s.pool.Wrap("record the used ids of", err)
		}
	}
	m.Claim += " " + s.cfg.fingerprint()
	fence, err := s.cfg.Own.Join(ctx, m)
	if errors.Is(err, errclass.ErrClaimMode) {
		err = errclass.Hint(err, "another relay reads this table with another claim, columns or where: give all the same configuration")
	}
	if sess := s.session.Load(); err == nil && sess != nil {
		if err := s.beginRelaying(ctx, sess); err != nil {
			return driver.Fence{}, errors.Join(s.pool.Wrap("record the progress through", err), s.cfg.Own.Leave(ctx, fence))
		}
	}
	return fence, err
}

// beginRelaying makes the records that a relay needs. A relay that lives for a moment only may
// never get to its housekeeping.
func (s *Store) beginRelaying(ctx context.Context, sess *session) error {
	if sess.cursor != nil {
		if err := sess.cursor.Join(ctx); err != nil {
			return err
		}
	}
	s.joined.Store(true)
	return sess.namer.Repair(ctx)
}

func (c Config) fingerprint() string {
	m := c.Mapping
	m.Sent.Prune, m.Start, m.Status.TakeOver, m.Status.Ignore = "", Start{}, false, nil // relays agree on events without these
	m.AcceptDisorder, m.AcceptSkips = false, false
	sum := sha256.Sum256([]byte(c.source() + "\n" + m.YAML() + "\n" + c.Where))
	return fmt.Sprintf("%x", sum[:4])
}

// Renew implements storeapi.Leaser.
func (s *Store) Renew(ctx context.Context, f driver.Fence, report string) ([]driver.Member, error) {
	members, err := s.cfg.Own.Renew(ctx, f, report)
	if s.pool.TimedOut(err) {
		s.pool.Reconnect()
	}
	if err == nil {
		s.rival.setMembers(len(members))
	}
	for i := range members {
		members[i].Claim, _, _ = strings.Cut(members[i].Claim, " ")
	}
	// A competing relay needs no lanes, so it can come and go between two renewals.
	s.used.NoteOtherRelays(len(members) != 1 || members[0].Claim == spec.ClaimCompeting)
	return members, err
}

// Attend implements storeapi.Attender. It is unsupported if Config.Own is no Attender.
func (s *Store) Attend(ctx context.Context, f driver.Fence, others []driver.Member) ([]string, error) {
	own, ok := s.cfg.Own.(storeapi.Attender)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	absent, err := own.Attend(ctx, f, others)
	if s.pool.TimedOut(err) {
		s.pool.Reconnect()
	}
	return absent, err
}

// RestoreLanes implements storeapi.LaneRestorer. It does nothing if Config.Own is no LaneRestorer.
func (s *Store) RestoreLanes(ctx context.Context) error {
	if own, ok := s.cfg.Own.(storeapi.LaneRestorer); ok {
		return own.RestoreLanes(ctx)
	}
	return nil
}
