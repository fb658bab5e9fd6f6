package sqs_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/aws/consumer/sqs"
	"github.com/postrider/postrider/broker/aws/internal/awstest"
	"github.com/postrider/postrider/internal/receive/outage"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestRedrive_ALowLimitIsRefused(t *testing.T) {
	for _, c := range []struct {
		count           string
		lifted, refused bool
	}{{count: `5`, refused: true}, {count: `"10"`, refused: true}, {count: `5`, lifted: true}, {count: `100`}} {
		server := awstest.Interpose(t, "", func(r awstest.Request) awstest.Response {
			if r.Action == "GetQueueAttributes" {
				return awstest.JSON(http.StatusOK, fmt.Sprintf(`{"Attributes":{"RedrivePolicy":%q}}`, `{"deadLetterTargetArn":"a","maxReceiveCount":`+c.count+`}`))
			}
			if c.refused {
				t.Errorf("%+v: %s", c, r.Action)
			}
			return awstest.JSON(http.StatusOK, `{"Messages":[{"MessageId":"1","ReceiptHandle":"a"}]}`)
		})
		client, err := sqs.New(sqs.Config{AWS: reach(server), Queue: server + "/1/orders", Visibility: time.Second, DeliveryLimitLifted: c.lifted})
		testutil.Must(t, err)
		if _, err := client.Receive(t.Context(), 1); (err != nil) != c.refused || c.refused && !strings.Contains(err.Error(), "redrive policy") {
			t.Errorf("%+v: %v", c, err)
		}
		testutil.Must(t, client.Close(t.Context()))
	}
}

func TestRedrive_ALimitThatCannotBeReadIsNotUsedUp(t *testing.T) {
	counts, asked := make(chan int, 3), make(chan int, 3)
	server := awstest.Interpose(t, "", func(r awstest.Request) awstest.Response {
		switch r.Action {
		case "GetQueueAttributes":
			return r.Refuse(http.StatusForbidden, "AccessDenied", "no")
		case "ReceiveMessage":
			var in struct{ MaxNumberOfMessages int }
			_ = json.Unmarshal(r.Body, &in) // 0 fails the test
			asked <- in.MaxNumberOfMessages
			return awstest.JSON(http.StatusOK, fmt.Sprintf(`{"Messages":[{"MessageId":"%d","ReceiptHandle":"a","Attributes":{"ApproximateReceiveCount":"%[1]d"}}]}`, <-counts))
		}
		return awstest.JSON(http.StatusOK, "{}")
	})
	for _, count := range []int{5, 2, 1} {
		counts <- count
	}
	c := open(t, server+"/1/orders", server)
	defer c.Close(t.Context())
	worn, err := c.Receive(t.Context(), 10)
	testutil.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	if more, _ := c.Receive(outage.OnAnswer(ctx, cancel), 10); len(more) > 0 {
		t.Fatal("a second message came before the acknowledgement")
	}
	testutil.Must(t, worn[0].Receipt.Ack(t.Context()))
	for range 2 {
		_, err := c.Receive(t.Context(), 10)
		testutil.Must(t, err)
	}
	if got := fmt.Sprint(<-asked, <-asked, <-asked); got != "1 1 10" {
		t.Errorf("asked for %s messages", got)
	}
}
