package relay_test

import (
	"os"
	"testing"

	"github.com/postrider/postrider/internal/test/leaktest"
)

// A goroutine that outlives Run would go on publishing for a relay that is gone.
func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
