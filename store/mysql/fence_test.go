package mysql

import (
	"testing"

	"github.com/postrider/postrider/outbox"
)

func TestVersionFence_OtherVersionsAndPrivileges(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{Prefix: "fenced"})
		store := s.open(t)
		s.CheckOtherVersions(t, store)
		s.CheckFencePrivileges(t, store, func() { s.Exec(t, `REVOKE INSERT, DELETE ON {{version}} FROM `+account(s.relayUser)) })
	})
}

func TestVersionFence_HousekeepingRestoresIt(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{Prefix: "refenced"})
		s.CheckLostFence(t, s.open(t))
	})
}

func TestHeldCopies_AreReadInBothForms(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{Prefix: "heldcopies"})
		s.CheckHeldCopies(t, s.open(t))
	})
}
