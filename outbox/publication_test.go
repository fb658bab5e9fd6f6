package outbox_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/postrider/postrider/outbox"
)

func TestPublication_EachOutboxHasAPlainNameOfItsOwn(t *testing.T) {
	if got := (outbox.Names{}).Publication(""); got != (outbox.Publication{Name: "postrider_outbox", Schema: "public", Table: "outbox"}) {
		t.Errorf("the default is %+v", got)
	}
	long := strings.Repeat("x", 47)
	plain, seen := regexp.MustCompile(`^[a-z0-9_]{1,63}$`), map[string]bool{}
	for _, n := range []outbox.Names{
		{},
		{Prefix: "Outbox"},
		{Prefix: `"utbox`},
		{Prefix: long + "a"},
		{Schema: "a_b", Prefix: "c"},
		{Schema: "a", Prefix: "b_c"},
		{Schema: "b", Prefix: "b_c"},
		{Schema: "a", Prefix: long + "a"},
		{Schema: "a", Prefix: long + "b"},
	} {
		name := n.Publication("").Name
		if !plain.MatchString(name) || seen[name] {
			t.Errorf("%+v: %q needs quotes, is too long or is taken", n, name)
		}
		seen[name] = true
	}
}
