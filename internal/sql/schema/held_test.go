package schema

import (
	"testing"

	"github.com/postrider/postrider/relay"
)

func TestIsCopy_HasTheRelaysMark(t *testing.T) {
	if want := "topic LIKE '" + relay.CopyTopic("%", "_%") + "'"; IsCopy != want {
		t.Errorf("got %q, want %q", IsCopy, want)
	}
}
