package inspect

import (
	"strings"
	"testing"
)

func TestScope_CompletesTheCommandsOfAHint(t *testing.T) {
	s := Scope{Config: "my b.yaml", Only: "shop"}
	for hint, want := range map[string]string{
		`see the "log"`:                                  `see the "log"`,
		`"postrider relay"`:                              `"postrider relay --config 'my b.yaml'"`,
		`"postrider status --only x"`:                    `"postrider status --only x --config 'my b.yaml'"`,
		`"postrider retry", or "postrider skip"`:         `"postrider retry FLAGS", or "postrider skip FLAGS"`,
		`"postrider skip --id 'it'\''s --only "a"'" now`: `"postrider skip --id 'it'\''s --only "a"' FLAGS" now`,
	} {
		if got, want := s.Hint(hint), strings.ReplaceAll(want, "FLAGS", "--config 'my b.yaml' --only shop"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
