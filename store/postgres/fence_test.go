package postgres

import "testing"

func TestVersionFence_OtherVersionsAndPrivileges(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.CheckOtherVersions(t, store)
	s.CheckFencePrivileges(t, store, func() { s.Exec(t, `REVOKE INSERT, DELETE ON {{version}} FROM `+identifier(s.relayRole)) })
}
