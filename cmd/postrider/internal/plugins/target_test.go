package plugins

import (
	"io"
	"path/filepath"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/contract/stored/place"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestTargetOf_DependsOnNoLoginAndNoOption(t *testing.T) {
	out, err := filepath.Abs("out")
	testutil.Must(t, err)
	seen := map[relay.Target]string{{}: "no target"}
	for _, same := range [][]string{
		{"nats://a", "tls://user:secret@a:4222/?stream=orders"},
		{"nats://b"},
		{"nats://a?own_address=true", "nats://b:4223?own_address=true"},
		{"kafka://a:9092,b:9092", "kafka://a,b"},
		{"amqp://guest:guest@a:5671", "amqps://relay:secret@a/%2f"},
		{"amqp://a/billing"},
		{"http://shop.example.com:443/events?secret=a/b", "https://shop.example.com/events/"},
		{"https://shop.example.com/other"},
		{"file:out", "file:./out?sync=false", "file://" + out},
		{"file:other"},
		{"stdout:"},
		{"sql+postgres://a/billing", "sql+postgresql://relay:secret@a:5432/billing?sslmode=require"},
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

// An embedded relay and the command must agree on where one URL leads.
func TestTargetOf_IsThePlaceThatTheBrokerTells(t *testing.T) {
	for _, url := range []string{"kafka://a,b", "tls://app:secret@a", "rediss://a/2", "amqp://a/shop", "amqp://a/%2f", "amqp10s://a", "mqtt://a", "https://a/in", "file:out"} {
		b := config.Broker{URL: url}
		broker, err := NewBroker(b, io.Discard)
		testutil.Must(t, err)
		target := TargetOf(b)
		if got, want := place.Of(broker), place.New(target.Kind, target.Hosts).Within(target.Path); got != want || got.Kind == "" {
			t.Errorf("%s tells %+v, want %+v", url, got, want)
		}
		testutil.Must(t, broker.Close(t.Context()))
	}
}
