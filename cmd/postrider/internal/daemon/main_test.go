package daemon_test

import (
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/cli"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m, cli.Main, cli.Run) }
