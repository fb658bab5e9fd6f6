package plugins

import (
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestTargetOf_DependsOnlyOnTheKindAndThePath(t *testing.T) {
	out, err := filepath.Abs("out")
	testutil.Must(t, err)
	seen := map[relay.Target]string{{}: "no target"}
	for _, same := range [][]string{
		{"nats://a", "tls://user:secret@b:4223,c:4223/?stream=orders"},
		{"kafka://a:9092,b:9092", "kafka://c"},
		{"amqp://guest:guest@a", "amqps://relay:secret@b:5671/%2f"},
		{"amqp://a/billing"},
		{"http://127.0.0.1:8001/events?secret=a/b", "https://shop.example.com/events/"},
		{"http://127.0.0.1:8001/other"},
		{"file:out", "file:./out?sync=false", "file://" + out},
		{"file:other"},
		{"stdout:"},
		{"sql+postgres://a/billing", "sql+postgresql://relay:secret@b/billing?sslmode=require"},
		{"sql+postgres://a/shipping"},
	} {
		first := TargetOf(config.Broker{URL: same[0]})
		if other, taken := seen[first]; taken {
			t.Errorf("%s counts as %s", same[0], other)
		}
		seen[first] = same[0]
		for _, text := range same[1:] {
			if got := TargetOf(config.Broker{URL: text}); got != first {
				t.Errorf("%s is %+v, but %s is %+v", text, got, same[0], first)
			}
		}
	}
}
