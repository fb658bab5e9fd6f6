package adopted

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/outbox"
)

func TestGrant_SplitsAMySQLAccountAtItsLastAtSign(t *testing.T) {
	t.Parallel()
	for user, want := range map[string]string{
		"app":                  "`app`@`%`",
		"app@10.%":             "`app`@`10.%`",
		"app@example.com@10.%": "`app@example.com`@`10.%`",
	} {
		got, err := Grant(outbox.MySQL, "shop", "events", Mapping{}, false, user)
		if err != nil || !strings.HasSuffix(got, " TO "+want) {
			t.Errorf("%s: %s, %v; want a grant to %s", user, got, err, want)
		}
	}
}
