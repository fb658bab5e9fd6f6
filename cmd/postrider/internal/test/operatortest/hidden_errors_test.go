package operatortest

import (
	"errors"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/connect"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/relay"
)

func TestErrors_OneWithoutAHintHidesNoLaterHint(t *testing.T) {
	t.Parallel()
	err := errors.Join(
		connect.DatabaseError("a", "has a gap", ""),
		connect.Explain(config.Database{Name: "b"}, errors.New("has failed")),
		relay.Hint(errors.New("a schema is not served"), ""),
		connect.DatabaseError("c", "is down", "start it"))
	if got := relay.HintOf(err); got != "start it" {
		t.Errorf("hint %q", got)
	}
}

func TestPause_DoesNotCallABranchUnknownIfItCannotLookForItsCopies(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	pause := []string{"pause", "--topic", "orders", "--branch", "mail"}
	clitest.Complains(t, d.Env(), clitest.ExitMistake, []string{`is called "mail"`}, pause...)
	d.Exec(t, `ALTER TABLE outbox_delivered RENAME COLUMN topic TO unreadable`)
	clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"no such column"}, pause...)
}
