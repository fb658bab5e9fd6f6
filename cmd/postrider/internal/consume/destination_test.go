package consume

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/webhook"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestAWebhooksDestinationIsNamedByTheOriginalTopic(t *testing.T) {
	broker, err := webhook.New(webhook.Config{URL: "http://127.0.0.1:1/in/{destination}"})
	testutil.Must(t, err)
	defer broker.Close(t.Context())
	for template, shown := range map[string]bool{"": true, "refunds": false} {
		cfg := relay.Config{Brokers: map[string]relay.Broker{"to": broker}, Routes: []relay.Route{{Broker: "to", Destination: template}}}
		ConfigureRelay(&cfg, Decoder{})
		d, _ := cfg.Brokers["to"].(relay.Destinationer)
		if name := d.Destination(relay.Event{Topic: Topic, Destination: "refunds"}); strings.Contains(name, "refunds") != shown {
			t.Errorf("the destination %q has the name %q", template, name)
		}
	}
}
