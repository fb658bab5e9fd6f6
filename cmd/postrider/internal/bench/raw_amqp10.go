package bench

import (
	"context"
	"fmt"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/relay"
)

// AMQP10Raw publishes with the bare client on one link: durable messages, sent one after the
// other, then all their outcomes.
func AMQP10Raw(link *amqp.Sender) func(context.Context, []relay.Event) error {
	return func(ctx context.Context, events []relay.Event) (err error) {
		receipts := make([]amqp.SendReceipt, len(events))
		for i := range events {
			e := &events[i]
			headers := make(map[string]any, len(e.Headers))
			for name, value := range e.Headers {
				headers[name] = value
			}
			receipts[i], err = link.SendWithReceipt(ctx, &amqp.Message{
				Header:                &amqp.MessageHeader{Durable: true, Priority: 4},
				Properties:            &amqp.MessageProperties{MessageID: e.DedupID, ContentType: &e.ContentType},
				ApplicationProperties: headers, Data: [][]byte{e.Payload},
			}, nil)
			if err != nil {
				return err
			}
		}
		for i := range receipts {
			state, err := receipts[i].Wait(ctx)
			if err != nil {
				return err
			}
			if _, ok := state.(*amqp.StateAccepted); !ok {
				return fmt.Errorf("a message was not accepted: %v", state)
			}
		}
		return nil
	}
}
