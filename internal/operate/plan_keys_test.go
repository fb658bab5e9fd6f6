package operate

import (
	"strings"
	"testing"
)

func TestPlan_AuditsACauseWithoutItsKey(t *testing.T) {
	t.Parallel()
	got := withoutKeys(`status 422: no account "ann@example.com"`, []Event{{}, {Key: "ann@example.com"}})
	if !strings.HasPrefix(got, `status 422: no account "[key `) {
		t.Error(got)
	}
}
