package operatortest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestFlags_IgnoreQuotesAroundAName(t *testing.T) {
	t.Parallel()
	url := "sqlite:" + filepath.Join(t.TempDir(), "app.db")
	clitest.Must(t, nil, "migrate", "up", "--database", url, `--prefix="shop"`)
	clitest.Must(t, nil, "write", "--database", url, "--prefix=shop", "--topic", "t", "--payload", "survivor")
	clitest.Contains(t, clitest.Must(t, nil, "relay", "--once", "--database", url, `--prefix='shop'`, "--broker", "stdout:"), "survivor")
}

func TestFlags_WarnOfQuotesAroundAName(t *testing.T) {
	t.Parallel()
	url := "sqlite:" + filepath.Join(t.TempDir(), "app.db")
	for flag, name := range map[string]string{"--schema": "main", "--table": "outbox", "--prefix": "outbox"} {
		clitest.Contains(t, clitest.Exits(t, clitest.ExitFine, nil, "migrate", "up", "--database", url, flag+`="`+name+`"`).Errors, "warning: the quotes or white space around "+flag)
		if shown := clitest.Exits(t, clitest.ExitFine, nil, "migrate", "up", "--database", url, flag+"="+name).Errors; strings.Contains(shown, "quotes") {
			t.Errorf("%s without quotes: %s", flag, shown)
		}
	}
}

func TestConsume_IgnoresQuotesAroundItsName(t *testing.T) {
	t.Parallel()
	url := "sqlite:" + filepath.Join(t.TempDir(), "app.db")
	shown := clitest.Exits(t, clitest.ExitMistake, nil, "consume", "--database", url, `--name="billing"`).Errors
	clitest.Contains(t, shown, `consumer "billing" has no source`, "around the consumer's name")
}

func TestRelay_TakesTheNamesOfALibraryAsTheyAre(t *testing.T) {
	t.Parallel()
	url := "sqlite:" + filepath.Join(t.TempDir(), "app.db")
	for prefix, payload := range map[string]string{`'"shop"'`: "survivor", "shop": "stranger"} {
		clitest.Must(t, nil, "migrate", "up", "--database", url, "--prefix="+prefix)
		clitest.Must(t, nil, "write", "--database", url, "--prefix="+prefix, "--topic", "t", "--payload", payload)
	}
	stdin, parent, err := os.Pipe()
	testutil.Must(t, err)
	defer stdin.Close()
	defer parent.Close()
	var shown testutil.Buffer
	args := []string{"relay", "--until-stdin-closes", "--once", "--config", os.DevNull, "--database", url, `--prefix="shop"`, "--broker", "stdout:"}
	if code := clitest.Run(t.Context(), args, stdin, &shown, &shown, []string{clitest.SharedHeap}); code != clitest.ExitFine {
		t.Errorf("the exit code is %d", code)
	}
	clitest.Contains(t, shown.String(), "survivor")
}
