package cli

import (
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
)

// A user with a password in a file, and a URL with options: what a relay takes,
// the bench takes too, and it leaves nothing.
func TestRedis_RelayAndBench(t *testing.T) {
	t.Parallel()
	const secret = "pass-of-redis"
	server := testenv.StartRedis(t, testenv.RedisConfig{User: "relay", Password: secret})
	file := putFile(t, t.TempDir(), "password", secret+"\n")
	broker := "redis://relay@" + server.Addr() + "?password_file=" + file
	d := newFileDB(t).migrated(t)
	must(t, d.env(), "write", "--topic", "orders", "--key", "1", "--payload", "{}")
	must(t, d.env(), "relay", "--once", "--broker", broker)
	if n := server.Do(t, "XLEN", "orders"); n != int64(1) {
		t.Errorf("%v entries of one event", n)
	}
	must(t, d.env(), "bench", "drain", "--events", "500", "--keys", "10", "--broker", broker)
	if n := server.Do(t, "EXISTS", "postrider_bench"); n != int64(0) {
		t.Error("the bench left its stream")
	}
}
