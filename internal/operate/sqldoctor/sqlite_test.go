//go:build unix

package sqldoctor_test

import (
	"os"
	"testing"

	"github.com/postrider/postrider/internal/operate/doctor"
)

func TestSQLite_HealthyThenBroken(t *testing.T) {
	t.Parallel()
	p := onSQLite(t)
	p.passes("setup", "backlog", "transactions")
	p.finds("durability", doctor.Unknown, "synchronous = FULL")
	must(0, os.Truncate(p.url+"-wal", 300<<20)) // a hole behind its last frame
	p.cure(p.finds("transactions", doctor.Action, "300 MiB"), "PRAGMA")
	p.backlogAndDisk()
	p.exec("DROP INDEX outbox_hot")
	p.finds("setup", doctor.Action, "outbox_hot")
}
