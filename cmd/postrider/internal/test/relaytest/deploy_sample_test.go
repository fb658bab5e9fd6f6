package relaytest

import (
	"regexp"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

// The packages install the sample as /etc/postrider/postrider.yaml, which every command
// reads. It must set nothing until its settings are uncommented.
func TestPackage_TheSampleConfiguration(t *testing.T) {
	t.Parallel()
	dir, sample := t.TempDir(), clitest.Shipped(t, "deploy/package/postrider.yaml")
	if got, want := clitest.Must(t, nil, "config", "print", "--config", clitest.PutFile(t, dir, "sample.yaml", sample), "--database", "sqlite:a.db", "--broker", "stdout:"),
		clitest.Must(t, nil, "config", "print", "--config", clitest.PutFile(t, dir, "sample.yaml", ""), "--database", "sqlite:a.db", "--broker", "stdout:"); got != want {
		t.Errorf("the sample changes the configuration to\n%s\nfrom\n%s", got, want)
	}

	clitest.PutFile(t, dir, "database-url", clitest.NewFileDB(t).URL)
	clitest.PutFile(t, dir, "broker-url", "stdout:")
	enabled := regexp.MustCompile(`(?m)^#([a-z]|  )`).ReplaceAllString(sample, "$1")
	file := clitest.PutFile(t, dir, "enabled.yaml", strings.ReplaceAll(enabled, "/etc/postrider", dir))
	clitest.Must(t, nil, "config", "check", "--config", file)
	clitest.Contains(t, clitest.Must(t, nil, "config", "print", "--config", file), "shop.{topic}")
}
