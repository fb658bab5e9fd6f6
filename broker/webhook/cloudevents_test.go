package webhook_test

import (
	"testing"

	"github.com/postrider/postrider/internal/test/cloudeventstest"
	"github.com/postrider/postrider/internal/test/testenv"
)

func TestCloudEventsSDK_ReadsTheRequests(t *testing.T) {
	t.Parallel()
	server := testenv.StartWebhook(t, testenv.WebhookConfig{})
	d := newTarget(t, server, server.Addr())
	cloudeventstest.Run(t, cloudeventstest.HTTP, d.Broker, d.Destination, func() (out []cloudeventstest.Message) {
		for _, r := range server.Kept() {
			m := cloudeventstest.Message{Headers: map[string]string{}, Body: r.Body}
			for name, values := range r.Header {
				m.Headers[name] = values[0]
			}
			out = append(out, m)
		}
		return out
	})
}
