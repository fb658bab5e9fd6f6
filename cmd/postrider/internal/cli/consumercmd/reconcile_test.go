package consumercmd

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/cli/app"
)

func TestReconcile_ShowsProgressEveryTwoSeconds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		progress := readingProgress(&app.Terminal{Stderr: &out})
		for second := range 6 {
			progress("the inbox", 1000*second)
			time.Sleep(time.Second)
		}
		if want := "reading the inbox: 2,000 rows\nreading the inbox: 4,000 rows\n"; out.String() != want {
			t.Errorf("got %q, want %q", &out, want)
		}
	})
}
