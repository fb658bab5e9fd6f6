package adopt

import (
	"slices"
	"strings"
	"testing"
)

func TestCompared(t *testing.T) {
	t.Parallel()
	for sql, want := range map[string]string{
		`((status)::text = ANY ((ARRAY['a'::character varying, 'it''s'::character varying])::text[]))`: "a,it's/",
		"(`status` in (_utf8mb4'a',_utf8mb4'b'))":                                                      "a,b/",
		`"Status" = 0 OR "Status" = -1 AND other = 5`:                                                  "0,-1/",
		`status = 'a'::app."State" AND other_status = 'b'`:                                             "a/",
		`status NOT IN ('a') AND status <> 'b'`:                                                        "/a,b",
		`status TEXT NOT NULL DEFAULT 'a' CHECK (status IN ('b', 'c'))`:                                "b,c/",
	} {
		equal, unequal := compared(sql, "status")
		if got := strings.Join(equal, ",") + "/" + strings.Join(unequal, ","); got != want {
			t.Errorf("%s: %s, want %s", sql, got, want)
		}
	}
}

func FuzzCompared(f *testing.F) {
	f.Add("a'b", "x = ANY (ARRAY['y'::text])")
	f.Add("", "\"'")
	f.Fuzz(func(t *testing.T, value, noise string) {
		compared(noise, "x")
		split(noise)
		sql := "x = " + new(Table).sql().literal(&Column{}, value)
		if equal, _ := compared(sql, "x"); !slices.Equal(equal, []string{value}) {
			t.Errorf("%s: %q", sql, equal)
		}
	})
}
