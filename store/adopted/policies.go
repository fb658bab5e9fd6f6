package adopted

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/pgpolicy"
	"github.com/postrider/postrider/relay"
)

// errRestricted returns an error if row-level security limits a command that the mapping needs.
func (s *Store) errRestricted(t *table) error {
	needed := strings.Split(s.cfg.Mapping.Rights(!t.unlockable), ", ") // a lock on a row counts as an UPDATE
	if !slices.ContainsFunc(t.restricted, func(command string) bool { return slices.Contains(needed, command) }) {
		return nil
	}
	return relay.Hint(errors.New("row-level security hides rows from the relay"),
		"CREATE POLICY postrider ON "+qualified(s.d, s.cfg.Schema, s.cfg.Table)+" TO the_role USING (true), or ALTER ROLE … BYPASSRLS")
}

// checkPolicies repeats Open's check of row-level security. Until it has passed again,
// recheckPolicies fails too.
func (s *Store) checkPolicies(ctx context.Context) error {
	if !s.d.rowSecurity {
		return nil
	}
	t, err := s.d.describe(ctx, s.cfg.DB, s.cfg.Schema, s.cfg.Table)
	if err == nil {
		err = s.errRestricted(t)
		s.restricted.Store(err != nil)
		if err != nil {
			err = relay.Trouble(err, pgpolicy.Trouble)
		}
	}
	return s.wrap("check the policies of", err)
}

// recheckPolicies runs checkPolicies if it failed the last time, and costs nothing otherwise.
// It keeps a relay from publishing events that it could not mark as sent.
func (s *Store) recheckPolicies(ctx context.Context) error {
	if !s.restricted.Load() {
		return nil
	}
	return s.checkPolicies(ctx)
}
