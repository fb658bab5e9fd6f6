package postgres

import (
	"testing"

	"github.com/postrider/postrider/internal/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestVersionFence_OtherVersionsAndPrivileges(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.CheckOtherVersions(t, store)
	s.CheckFencePrivileges(t, store, func() { s.Exec(t, `REVOKE INSERT, DELETE ON {{version}} FROM `+identifier(s.relayRole)) })
}

func TestVersionFence_HousekeepingRestoresIt(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	s.CheckLostFence(t, s.open(t))
}

func TestSchemas_HousekeepingRestoresAFence(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	e := newEstate(t, newDatabase(t, databaseOption{}))
	a := e.tenant(t, "a")
	a.Pause(t, storeapi.BranchRecord("t", []string{"a"}))
	_, err := e.open(t).Keep(t.Context())
	if err != nil || !a.Fenced(t) || e.hub.Fenced(t) {
		t.Errorf("the tenant is fenced %v, the hub %v; %v", a.Fenced(t), e.hub.Fenced(t), err)
	}
}

func TestHeldCopies_AreReadInBothForms(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	s.CheckHeldCopies(t, s.open(t))
}
