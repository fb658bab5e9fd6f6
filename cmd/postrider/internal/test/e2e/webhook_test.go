package e2e

import (
	"context"
	"net/http"
	"net/netip"
	"testing"

	"github.com/postrider/postrider/broker/webhook"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestWebhook(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartWebhook(t, testenv.WebhookConfig{})
	b, err := webhook.New(webhook.Config{URL: server.URL() + "/hook", AllowPrivate: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
	testutil.Must(t, err)
	far{
		broker:  b,
		restart: func() { server.Kill(); server.Start() },
		consume: func(ctx context.Context, got func(message)) {
			for seen := 0; ctx.Err() == nil; pause(ctx) {
				for _, r := range server.Kept()[seen:] {
					seen++
					if r.Method != http.MethodPost { // the broker's Check
						continue
					}
					got(message{id: webhook.ID(r.Header), key: webhook.Headers(r.Header)["ce-subject"], payload: r.Body})
				}
			}
		},
	}.run(t)
}
