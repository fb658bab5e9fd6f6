package relaytest

import (
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestRelay_RefusesALookalikeUnlessItIsAccepted(t *testing.T) {
	t.Parallel()
	check := func(t *testing.T, url, product string) {
		t.Helper()
		env := []string{"POSTRIDER_DATABASE=" + url}
		clitest.Must(t, env, "migrate", "up")
		once := []string{"relay", "--once", "--broker", "file:" + filepath.Join(t.TempDir(), "out")}
		clitest.Contains(t, clitest.Program(t, env, once...).Errors, "the server is "+product, "accept_untested_server")
		config := clitest.PutFile(t, t.TempDir(), "postrider.yaml", "databases:\n"+clitest.YAMLEntry("shop", url)+"  accept_untested_server: true\n")
		clitest.Must(t, nil, append(once, "--config", config)...)
	}
	t.Run("PostgreSQL", func(t *testing.T) {
		d := clitest.NewPG(t)
		d.Exec(t, `ALTER FUNCTION pg_catalog.version() RENAME TO true_version;
			CREATE FUNCTION pg_catalog.version() RETURNS text RETURN 'PostgreSQL 15.2-YB-2.25.0.0-b0'`)
		check(t, d.URL, "YugabyteDB")
	})
	t.Run("MariaDB", func(t *testing.T) {
		tier.Full(t)
		server := testenv.StartMariaDB(t, testenv.MySQLConfig{Options: []string{"--version=10.11.0-MariaDB-TiDB-v8.5.0"}})
		check(t, server.Database(t), "TiDB")
	})
}
