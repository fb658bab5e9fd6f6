//go:build unix

package consumetest

import (
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

func TestRebuild_KeepsThePeriodOfAnInterruptedRun(t *testing.T) {
	t.Parallel()
	c := behindConsume(t)
	first := c.rebuild(t, "false", "--since", "1h", "--yes")
	ended := time.Now()
	clitest.Eventually(t, func() bool { return time.Now().Unix() > ended.Unix() }, first.Shown) // a period is shown in seconds
	clitest.Contains(t, c.rebuild(t, "true", "--since", "1h", "--dry-run").Out, clitest.Lines(first.Out)[0])
}
