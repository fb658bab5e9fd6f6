//go:build unix

package relaytest

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestMigrateUp_RefusesARemovedSQLiteFileOnlyWhileItIsOpen(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "app.db")
	url := "sqlite:" + file
	clitest.Must(t, nil, "migrate", "up", "--database", url)
	process, log := clitest.StartProcess(t, []string{"POSTRIDER_ADMIN__LISTEN=off"}, "relay", "--database", url, "--broker", "stdout:")
	for !strings.Contains(log.Text(), "lanes gained") {
		if !log.Scan() {
			t.Fatal("the relay has ended")
		}
	}
	testutil.Must(t, process.Process.Signal(syscall.SIGSTOP)) // so that it cannot notice the removal and close the file
	testutil.Must(t, os.Remove(file))
	clitest.Complains(t, nil, clitest.ExitMistake, []string{"app.db-wal", "hint: stop the relay"}, "migrate", "up", "--database", url)

	testutil.Must(t, process.Process.Kill())
	process.Wait() //nolint:errcheck // it was killed
	for _, leftover := range []string{"-wal", "-shm"} {
		_, err := os.Stat(file + leftover)
		testutil.Must(t, err)
	}
	clitest.Must(t, nil, "migrate", "up", "--database", url)
	clitest.Must(t, nil, "write", "--database", url, "--topic", "t", "--payload", "survivor")
	clitest.Contains(t, clitest.Must(t, nil, "relay", "--once", "--database", url, "--broker", "stdout:"), "survivor")
}
