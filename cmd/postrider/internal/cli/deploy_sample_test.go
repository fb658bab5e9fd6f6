package cli

import (
	"regexp"
	"strings"
	"testing"
)

// The packages install the sample as /etc/postrider/postrider.yaml, which every command
// reads. It must set nothing until its settings are uncommented.
func TestPackage_TheSampleConfiguration(t *testing.T) {
	t.Parallel()
	dir, sample := t.TempDir(), shipped(t, "deploy/package/postrider.yaml")
	if got, want := must(t, nil, "config", "print", "--config", putFile(t, dir, "sample.yaml", sample), "--database", "sqlite:a.db", "--broker", "stdout:"),
		must(t, nil, "config", "print", "--config", putFile(t, dir, "sample.yaml", ""), "--database", "sqlite:a.db", "--broker", "stdout:"); got != want {
		t.Errorf("the sample changes the configuration to\n%s\nfrom\n%s", got, want)
	}

	putFile(t, dir, "database-url", newFileDB(t).url)
	putFile(t, dir, "broker-url", "stdout:")
	enabled := regexp.MustCompile(`(?m)^#([a-z]|  )`).ReplaceAllString(sample, "$1")
	file := putFile(t, dir, "enabled.yaml", strings.ReplaceAll(enabled, "/etc/postrider", dir))
	must(t, nil, "config", "check", "--config", file)
	contains(t, must(t, nil, "config", "print", "--config", file), "shop.{topic}")
}
