package cli

import (
	"strings"
	"testing"
)

func TestRelay_GetsRetryAndExpiry(t *testing.T) {
	t.Parallel()
	r := startRelay(t, append(newFileDB(t).migrated(t).env(), "POSTRIDER_BROKER=stdout:",
		"POSTRIDER_ROUTES__0__RETRY__FIRST=5m", "POSTRIDER_ROUTES__0__RETRY__FACTOR=1.5", "POSTRIDER_ROUTES__0__EXPIRE_AFTER=1h"))
	answers(t, "http://"+adminAddress(t, r)+"/api/routing", `"retry":{"first_seconds":300,"factor":1.5,"longest_seconds":300},"expire_after_seconds":3600`)
}

func TestDeadList_ExpiredIsAClass(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	env := append(d.env(), "POSTRIDER_BROKER=stdout:", "POSTRIDER_ROUTES__0__DESTINATION={header.none}")
	must(t, env, "write", "--topic", "late", "--payload", "1")
	must(t, env, "write", "--topic", "refused", "--payload", "2")
	program(t, env, "relay", "--once")
	d.exec(t, `UPDATE outbox_dead SET cause = 'the token has expired'; UPDATE outbox_dead SET cause_class = 'expired', cause = 'old' WHERE topic = 'late'`)
	contains(t, must(t, env, "dead", "list"), "late", "refused")
	if out := must(t, env, "dead", "list", "--cause", "expired"); !strings.Contains(out, "late") || strings.Contains(out, "refused") {
		t.Errorf("got\n%s", out)
	}
}
