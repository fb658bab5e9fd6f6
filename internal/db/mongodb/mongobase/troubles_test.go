package mongobase

import (
	"strings"
	"testing"
)

func TestTrouble_NoAnswerOfAServerIsUnreachable(t *testing.T) {
	for code, found := range troubles {
		if strings.Contains(found.what, "unreachable") {
			t.Errorf("code %d: %s", code, found.what)
		}
	}
}
