package consumetest

import (
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testutil"
)

// A reset that lived on could empty the model after the next rebuild.
func TestRebuild_TakesItsResetAlongWhenKilled(t *testing.T) {
	t.Parallel()
	c, fifo := behindConsume(t), filepath.Join(t.TempDir(), "fifo")
	testutil.Must(t, syscall.Mkfifo(fifo, 0o600))
	cmd, _ := clitest.StartProcess(t, append(c.d.Env(), "PATH=/usr/bin:/bin"),
		"rebuild", "--consumer", "billing", "--from", c.in.url, "--yes", "--reset", "exec 3>"+fifo+"; sleep 20 3>&-; echo reset >&3")
	reset, err := os.Open(fifo)
	testutil.Must(t, err)
	defer reset.Close()
	testutil.Must(t, cmd.Process.Kill())
	_ = cmd.Wait() // its error is the kill
	if said, err := io.ReadAll(reset); err != nil || len(said) > 0 {
		t.Errorf("after the kill: %q, %v", said, err)
	}
}
