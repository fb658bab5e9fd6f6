package relaytest

import (
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
)

// A user with a password in a file, and a URL with options: what a relay takes,
// the bench takes too, and it leaves nothing.
func TestRedis_RelayAndBench(t *testing.T) {
	t.Parallel()
	const secret = "pass-of-redis"
	server := testenv.StartRedis(t, testenv.RedisConfig{User: "relay", Password: secret})
	file := clitest.PutFile(t, t.TempDir(), "password", secret+"\n")
	broker := "redis://relay@" + server.Addr() + "?password_file=" + file
	d := clitest.NewFileDB(t).Migrated(t)
	clitest.Must(t, d.Env(), "write", "--topic", "orders", "--key", "1", "--payload", "{}")
	clitest.Must(t, d.Env(), "relay", "--once", "--broker", broker)
	if n := server.Do(t, "XLEN", "orders"); n != int64(1) {
		t.Errorf("%v entries of one event", n)
	}
	clitest.Must(t, d.Env(), "bench", "drain", "--events", "500", "--keys", "10", "--broker", broker)
	if n := server.Do(t, "EXISTS", "postrider_bench"); n != int64(0) {
		t.Error("the bench left its stream")
	}
}
