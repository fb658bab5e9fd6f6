package relaytest

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

func TestRelay_GetsRetryAndExpiry(t *testing.T) {
	t.Parallel()
	r := clitest.StartRelay(t, append(clitest.NewFileDB(t).Migrated(t).Env(), "POSTRIDER_BROKER=stdout:",
		"POSTRIDER_ROUTES__0__RETRY__FIRST=5m", "POSTRIDER_ROUTES__0__RETRY__FACTOR=1.5", "POSTRIDER_ROUTES__0__EXPIRE_AFTER=1h"))
	clitest.Answers(t, "http://"+clitest.AdminAddress(t, r)+"/api/routing", `"retry":{"first_seconds":300,"factor":1.5,"longest_seconds":300},"expire_after_seconds":3600`)
}

func TestDeadList_ExpiredIsAClass(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	env := append(d.Env(), "POSTRIDER_BROKER=stdout:", "POSTRIDER_ROUTES__0__DESTINATION={header.none}")
	clitest.Must(t, env, "write", "--topic", "late", "--payload", "1")
	clitest.Must(t, env, "write", "--topic", "refused", "--payload", "2")
	clitest.Program(t, env, "relay", "--once")
	d.Exec(t, `UPDATE outbox_dead SET cause = 'the token has expired'; UPDATE outbox_dead SET cause_class = 'expired', cause = 'old' WHERE topic = 'late'`)
	clitest.Contains(t, clitest.Must(t, env, "dead", "list"), "late", "refused")
	if out := clitest.Must(t, env, "dead", "list", "--cause", "expired"); !strings.Contains(out, "late") || strings.Contains(out, "refused") {
		t.Errorf("got\n%s", out)
	}
}
