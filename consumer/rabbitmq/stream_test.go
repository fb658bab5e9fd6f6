package rabbitmq_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/url"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/consumer/rabbitmq"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// A stream is refused even where the client cannot learn the queue's arguments.
func TestQueue_AStreamIsRefused(t *testing.T) {
	t.Parallel()
	server, user := testenv.RabbitMQ(t), rand.Text()
	server.Eval(t, fmt.Sprintf(`rabbit_auth_backend_internal:add_user(<<%[1]q>>, <<%[1]q>>, <<"test">>),
				rabbit_auth_backend_internal:set_permissions(<<%[1]q>>, <<"/">>, <<"">>, <<"">>, <<".*">>, <<"test">>).`, user))
	reader := url.URL{Scheme: "amqp", User: url.UserPassword(user, user), Host: server.Addr()}
	plain := amqp.Table{"x-queue-type": "stream"}
	aged := amqp.Table{"x-queue-type": "stream", "x-max-age": "7D"}
	for name, c := range map[string]struct {
		arguments   amqp.Table
		url, suffix string
		shared      bool
	}{
		"plain":                    {arguments: plain, url: server.URL()},
		"with a maximum age":       {arguments: aged, url: server.URL()},
		"shared":                   {arguments: aged, url: server.URL(), shared: true},
		"a user who may only read": {arguments: aged, url: reader.String()},
		"a long name":              {arguments: aged, url: server.URL(), suffix: strings.Repeat("q", 180)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			queue := "q-" + rand.Text() + c.suffix
			declare(t, server, queue, true, false, c.arguments)
			client := open(t, rabbitmq.Config{Queue: queue, Dial: dial(c.url), Shared: c.shared})
			defer closed(t, client)
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			_, err := client.Receive(ctx, 1)
			if err == nil || !strings.Contains(err.Error(), "it is a stream") || !strings.Contains(relay.HintOf(err), "quorum") {
				t.Errorf("got %v, want a refusal that names the stream", err)
			}
		})
	}
}
