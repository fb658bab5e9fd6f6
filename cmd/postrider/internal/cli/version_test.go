package cli

import (
	"regexp"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/cli/buildid"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

func TestVersion_FlagPrintsTheSameLine(t *testing.T) {
	t.Parallel()
	if flag, command := clitest.Must(t, nil, "--version"), clitest.Must(t, nil, "version"); flag != command {
		t.Errorf("--version prints %q, version prints %q", flag, command)
	}
}

func TestVersion_NamesTheCommitAfterTheOtherFields(t *testing.T) {
	t.Parallel()
	for id, end := range map[buildid.ID]string{
		{Version: "v1.2.3"}:                                         "",
		{Version: "v1.2.3", Commit: "0123456789ab"}:                 ", commit 0123456789ab",
		{Version: "v1.2.3", Commit: "0123456789ab", Modified: true}: `, commit 0123456789ab \(modified\)`,
	} {
		if line := versionLine(id); !regexp.MustCompile(`^postrider v1\.2\.3, schema \d+, go[^,]+, \w+/\w+` + end + `$`).MatchString(line) {
			t.Errorf("%+v: %s", id, line)
		}
	}
}
