package cli

import (
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m, Main, Run) }
