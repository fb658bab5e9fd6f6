package sqlite

import (
	"testing"

	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/outbox"
)

func TestVersionFence_OtherVersions(t *testing.T) {
	t.Parallel()
	name, db := newFile(t)
	storetest.SQL{DB: db, Dialect: outbox.SQLite}.CheckOtherVersions(t, openStore(t, name))
}

func TestVersionFence_HousekeepingRestoresIt(t *testing.T) {
	t.Parallel()
	name, db := newFile(t)
	storetest.SQL{DB: db, Dialect: outbox.SQLite}.CheckLostFence(t, openStore(t, name))
}

func TestHeldCopies_AreReadInBothForms(t *testing.T) {
	t.Parallel()
	name, db := newFile(t)
	storetest.SQL{DB: db, Dialect: outbox.SQLite}.CheckHeldCopies(t, openStore(t, name))
}
