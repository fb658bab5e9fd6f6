package sqs_test

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	sqsapi "github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/postrider/postrider/broker/aws/internal/awstest"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/wire"
)

// patience is how long a test waits for what has to come.
const patience = 3 * time.Minute

func TestMessage_ArrivesAsWrittenByEachWay(t *testing.T) {
	for name, c := range map[string]struct {
		ending string
		sender way
	}{
		"queue":                        {"", byQueue},
		"fifo queue":                   {".fifo", byQueue},
		"topic":                        {"", byTopic(false)},
		"topic with raw delivery":      {"", byTopic(true)},
		"fifo topic with raw delivery": {".fifo", byTopic(true)},
	} {
		t.Run(name, func(t *testing.T) {
			server := testenv.Moto(t).URL()
			queue := awstest.NewQueue(t, server, c.ending, nil)
			b, destination := c.sender(t, server, queue)
			defer b.Close(t.Context())
			sent := wire.Event{
				Identity: "0198/1", Database: "shop", Key: "ü 1", Type: "order.placed", ContentType: "application/octet-stream",
				Payload: []byte{0, 0xff}, Created: time.UnixMicro(1_700_000_000_123_456).UTC(), Headers: map[string]string{"tenant": "a ü"},
			}
			enc, err := wire.New(wire.CloudEvents, "")
			testutil.Must(t, err)
			m, err := enc.Encode(&sent)
			testutil.Must(t, err)
			if err := errors.Join(b.Publish(t.Context(), []driver.Event{{
				Identity: sent.Identity, DedupID: sent.Identity, Key: sent.Key, Destination: destination,
				ContentType: m.ContentType, Payload: m.Payload, Headers: m.Headers,
			}})...); err != nil {
				t.Fatal(err)
			}
			d := receive(t, open(t, queue.Name, server))
			got, err := wire.Decode(d.Message)
			testutil.Must(t, err)
			if !reflect.DeepEqual(got.Event, sent) {
				t.Errorf("got  %+v\nwant %+v", got.Event, sent)
			}
		})
	}
}

// A message that is none of the relay's must not be applied as an event because some of
// its attributes say that it is one.
func TestMessage_MarksThatDoNotFitAreForeign(t *testing.T) {
	server := testenv.Moto(t).URL()
	queue := awstest.NewQueue(t, server, "", nil)
	text := func(s string) types.MessageAttributeValue {
		return types.MessageAttributeValue{DataType: sdk.String("String"), StringValue: &s}
	}
	_, err := awstest.Client(server).SendMessage(t.Context(), &sqsapi.SendMessageInput{
		QueueUrl: &queue.URL, MessageBody: sdk.String("not base64!"),
		MessageAttributes: map[string]types.MessageAttributeValue{
			"ce-specversion": text("1.0"), "ce-id": text("1"), "postrider-body": text("base64"),
		},
	})
	testutil.Must(t, err)
	d := receive(t, open(t, queue.Name, server))
	if _, err := wire.Decode(d.Message); !errors.Is(err, wire.ErrForeign) {
		t.Errorf("decode: %v", err)
	}
	if string(d.Payload) != "not base64!" || d.Headers["ce-id"] != "1" {
		t.Errorf("a dead letter would not have the message: %+v", d.Message)
	}
}

// SQS gives a message up that was not extended in time, while it is still in hand.
func TestClient_ACopyOfAMessageInHandIsNoNewMessage(t *testing.T) {
	server := testenv.Moto(t).URL()
	queue := awstest.NewQueue(t, server, ".fifo", nil)
	_, err := awstest.Client(server).SendMessage(t.Context(), &sqsapi.SendMessageInput{
		QueueUrl: &queue.URL, MessageBody: sdk.String("1"), MessageGroupId: sdk.String("k"), MessageDeduplicationId: sdk.String("1"),
	})
	testutil.Must(t, err)
	c := open(t, queue.Name, server)
	first := receive(t, c)
	if first.ID != "1" {
		t.Errorf("id %q, want the deduplication id", first.ID)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*c.Patience())
	defer cancel()
	if d, err := c.Receive(ctx, 10); len(d) != 0 || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%d messages, %v", len(d), err)
	}
	if err := first.Receipt.Ack(t.Context()); err != nil {
		t.Error(err)
	}
	if err := c.Close(t.Context()); err != nil {
		t.Error(err)
	}
	if left := queue.Messages(t); len(left) != 0 {
		t.Errorf("%d messages are left", len(left))
	}
}

func TestClient_AQueueThatIsMissingIsNamed(t *testing.T) {
	c := open(t, "orders-nobody-made", testenv.Moto(t).URL())
	defer c.Close(t.Context())
	_, err := c.Receive(t.Context(), 1)
	if err == nil || !strings.Contains(err.Error(), `"orders-nobody-made"`) || errclass.HintOf(err) == "" {
		t.Errorf("%v (hint: %s)", err, errclass.HintOf(err))
	}
}

// receive returns one message of a client, which is closed after the test.
func receive(t testing.TB, c consumer.Client) consumer.Delivery {
	t.Helper()
	t.Cleanup(func() { c.Close(context.WithoutCancel(t.Context())) })
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	d, err := c.Receive(ctx, 1)
	testutil.Must(t, err)
	return d[0]
}
