package schema

import (
	"testing"

	"github.com/postrider/postrider/internal/naming"
)

func TestIsCopy_HasTheRelaysMark(t *testing.T) {
	if want := "topic LIKE '" + naming.CopyTopic("%", "_%") + "'"; IsCopy != want {
		t.Errorf("got %q, want %q", IsCopy, want)
	}
}
