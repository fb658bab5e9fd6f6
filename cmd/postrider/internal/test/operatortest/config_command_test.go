package operatortest

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

func TestConfig(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "postrider.yaml")
	text := `
databases:
  - {name: shop, url: "postgres://app:${PASSWORD}@db/shop", retention: 48h}
brokers:
  - {name: main, url: "nats://app:${PASSWORD}@nats:4222?create_stream=true", options: {max_pending: 100}}
routes:
  - {topic: "orders.*", broker: main, destination: "shop.{topic}", headers: {x-token: "${PASSWORD}"}}
`
	clitest.WriteFile(t, file, text)
	env := []string{"PASSWORD=" + clitest.Canary, "POSTRIDER_CONFIG=" + file}
	clitest.Contains(t, clitest.Must(t, env, "config", "check"), "1 databases, 1 brokers, 1 routes")
	printed := clitest.Must(t, env, "config", "print")
	clitest.Contains(t, printed, "retention: 48h", "postgres://app:***@db/shop", "lease: 10s", "max_pending: 100")

	schema := map[string]any{}
	clitest.DecodeJSON(t, clitest.Must(t, nil, "config", "schema"), &schema)
	properties, _ := schema["properties"].(map[string]any)
	for _, section := range []string{"databases", "brokers", "routes", "relay", "admin", "metrics", "log"} {
		if properties[section] == nil {
			t.Errorf("the schema has no %s", section)
		}
	}
}

// TestConfigCheck_AsksTheAdapters: options of a broker and the rules of the
// engine are checked too, all at once.
func TestConfigCheck_AsksTheAdapters(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t)
	r := clitest.Exits(t, clitest.ExitMistake, append(d.Env(), "POSTRIDER_BROKER=nats://h?replicas=many&colour=red", "POSTRIDER_DATABASES__0__RETENTION=1ms"), "config", "check")
	clitest.Contains(t, r.Errors, `brokers[0]`, `"colour"`, `"replicas"`)
}

func TestVersion(t *testing.T) {
	t.Parallel()
	if out := clitest.Must(t, nil, "version"); !strings.HasPrefix(out, "postrider ") {
		t.Errorf("got %q", out)
	}
}

func TestMigratePrint_NeedsNoDatabase(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"goose", "flyway", "atlas", "sql"} {
		clitest.Contains(t, clitest.Must(t, nil, "migrate", "print", "--dialect", "postgres", "--format", format, "--prefix", "mine"), `"mine_delivered"`)
	}
}
