package operatortest

import (
	"os"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
)

func TestOversizedFilesAreRefusedByName(t *testing.T) {
	t.Parallel()
	huge, closed := clitest.PutFile(t, t.TempDir(), "huge", ""), testenv.UnusedAddr(t)
	if err := os.Truncate(huge, 17<<20); err != nil {
		t.Fatal(err)
	}
	for _, flag := range [][2]string{
		{"--config", huge},
		{"--database", "@" + huge},
		{"--database", "postgres://app@" + closed + "/shop?sslrootcert=" + huge},
		{"--database", "mysql://app@" + closed + "/shop?ssl-ca=" + huge},
		{"--database", "mysql://app@" + closed + "/shop?ssl-cert=" + huge + "&ssl-key=key.pem"},
		{"--broker", "@" + huge},
		{"--broker", "nats://" + closed + "?creds_file=" + huge},
		{"--broker", "nats://" + closed + "?nkey_file=" + huge},
	} {
		clitest.Contains(t, clitest.Program(t, nil, "doctor", flag[0], flag[1]).Shown(), huge+": too large")
	}
}
