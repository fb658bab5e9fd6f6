package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

func TestFlags_IgnoreQuotesAroundAName(t *testing.T) {
	t.Parallel()
	url := "sqlite:" + filepath.Join(t.TempDir(), "app.db")
	must(t, nil, "migrate", "up", "--database", url, `--prefix="shop"`)
	must(t, nil, "write", "--database", url, "--prefix=shop", "--topic", "t", "--payload", "survivor")
	contains(t, must(t, nil, "relay", "--once", "--database", url, `--prefix='shop'`, "--broker", "stdout:"), "survivor")
}

func TestFlags_WarnOfQuotesAroundAName(t *testing.T) {
	t.Parallel()
	url := "sqlite:" + filepath.Join(t.TempDir(), "app.db")
	for flag, name := range map[string]string{"--schema": "main", "--table": "outbox", "--prefix": "outbox"} {
		contains(t, exits(t, exitFine, nil, "migrate", "up", "--database", url, flag+`="`+name+`"`).errors, "warning: the quotes or white space around "+flag)
		if shown := exits(t, exitFine, nil, "migrate", "up", "--database", url, flag+"="+name).errors; strings.Contains(shown, "quotes") {
			t.Errorf("%s without quotes: %s", flag, shown)
		}
	}
}

func TestConsume_IgnoresQuotesAroundItsName(t *testing.T) {
	t.Parallel()
	url := "sqlite:" + filepath.Join(t.TempDir(), "app.db")
	shown := exits(t, exitMistake, nil, "consume", "--database", url, `--name="billing"`).errors
	contains(t, shown, `consumer "billing" has no source`, "around the consumer's name")
}

func TestRelay_TakesTheNamesOfALibraryAsTheyAre(t *testing.T) {
	t.Parallel()
	url := "sqlite:" + filepath.Join(t.TempDir(), "app.db")
	for prefix, payload := range map[string]string{`'"shop"'`: "survivor", "shop": "stranger"} {
		must(t, nil, "migrate", "up", "--database", url, "--prefix="+prefix)
		must(t, nil, "write", "--database", url, "--prefix="+prefix, "--topic", "t", "--payload", payload)
	}
	stdin, parent, err := os.Pipe()
	testutil.Must(t, err)
	defer stdin.Close()
	defer parent.Close()
	var shown testutil.Buffer
	args := []string{"relay", "--until-stdin-closes", "--once", "--config", os.DevNull, "--database", url, `--prefix="shop"`, "--broker", "stdout:"}
	if code := run(t.Context(), args, stdin, &shown, &shown, []string{sharedHeap}); code != exitFine {
		t.Errorf("the exit code is %d", code)
	}
	contains(t, shown.String(), "survivor")
}
