package rabbitmq_test

import (
	"maps"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/internal/test/cloudeventstest"
	"github.com/postrider/postrider/internal/test/testenv"
)

func TestCloudEventsSDK_ReadsTheMessages(t *testing.T) {
	t.Parallel()
	url := testenv.RabbitMQ(t).URL()
	far := &far{url: url}
	queue := far.queue(t, nil)
	cloudeventstest.Run(t, cloudeventstest.RabbitMQ, newBroker(t, rabbitmq.Config{URL: url}), queue, func() (out []cloudeventstest.Message) {
		for _, d := range far.read(t, queue) {
			out = append(out, cloudeventstest.Message{Headers: texts(d.Headers), ContentType: d.ContentType, Body: d.Body})
		}
		return out
	})
}

// Attributes have both prefixes, unless the second set would make the event too large.
func TestAttributes_HaveBothPrefixesIfTheyFit(t *testing.T) {
	t.Parallel()
	url := testenv.RabbitMQ(t).URL()
	far := &far{url: url}
	queue := far.queue(t, nil)
	// The frame's own 29 bytes, the content type's 10, the id's 1, and 6 for each header.
	const room = 128<<10 - 29 - 10 - 1 - len("cloudEvents_id"+"1") - 6 - len("pad") - 6
	const second = len("ce-id"+"1") + 6
	for _, c := range []struct {
		pad  int
		both bool
	}{{0, true}, {room - second, true}, {room - second + 1, false}, {room, false}} {
		e := event("1", queue, nil)
		e.Headers = map[string]string{"ce-id": "1", "pad": strings.Repeat("x", c.pad)}
		if err := publishOne(t, newBroker(t, rabbitmq.Config{URL: url}), e); err != nil {
			t.Fatalf("%d bytes: %v", c.pad, err)
		}
		want := map[string]string{"cloudEvents_id": "1", "pad": e.Headers["pad"]}
		if c.both {
			want["ce-id"] = "1"
		}
		all := far.read(t, queue)
		got := all[len(all)-1].Headers
		if !maps.Equal(texts(got), want) || !maps.Equal(rabbitmq.Headers(got), e.Headers) {
			t.Errorf("%d bytes: headers %.20q", c.pad, texts(got))
		}
	}
}

func texts(table amqp.Table) map[string]string {
	out := map[string]string{}
	for name, value := range table {
		if text, ok := value.(string); ok {
			out[name] = text
		}
	}
	return out
}
