package sqs_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"testing"

	"github.com/postrider/postrider/broker/aws/consumer/sqs"
	"github.com/postrider/postrider/broker/aws/internal/awstest"
	"github.com/postrider/postrider/internal/test/testutil"
)

// scripted returns the client of a queue that brings two messages, and leaves other requests to answer.
func scripted(t *testing.T, answer func(awstest.Request) awstest.Response) *sqs.Client {
	server := awstest.Interpose(t, "", func(r awstest.Request) awstest.Response {
		if r.Action == "GetQueueAttributes" {
			return awstest.JSON(http.StatusOK, "{}")
		}
		if r.Action != "ReceiveMessage" {
			return answer(r)
		}
		return awstest.JSON(http.StatusOK, `{"Messages":[{"MessageId":"1","ReceiptHandle":"a"},{"MessageId":"2","ReceiptHandle":"b"}]}`)
	})
	return open(t, server+"/1/orders", server)
}

func TestReceipt_ReportsARefusal(t *testing.T) {
	for name, answer := range map[string]func(awstest.Request) awstest.Response{
		"request": func(r awstest.Request) awstest.Response { return r.Refuse(http.StatusForbidden, "AccessDenied", "no") },
		"entry": func(awstest.Request) awstest.Response {
			return awstest.JSON(http.StatusOK, `{"Failed":[{"Id":"0","Code":"ReceiptHandleIsInvalid"},{"Id":"7"}]}`)
		},
	} {
		c := scripted(t, answer)
		first, second := receive(t, c).Receipt, receive(t, c).Receipt
		errs := []error{c.Extend(t.Context(), nil), first.Ack(t.Context()), second.Return(t.Context())}
		if slices.Contains(errs, nil) {
			t.Errorf("a refused %s: Extend, Ack and Return gave %v", name, errs)
		}
	}
}

func TestReceipt_AnUnansweredAckHasFailed(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c := scripted(t, func(awstest.Request) awstest.Response {
		cancel()
		<-t.Context().Done()
		return awstest.JSON(http.StatusOK, "{}")
	})
	if err := receive(t, c).Receipt.Ack(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestClient_DeletesNothingThatWasNotAcknowledged(t *testing.T) {
	c := scripted(t, func(r awstest.Request) awstest.Response {
		if r.Action != "ChangeMessageVisibilityBatch" {
			t.Errorf("%s: %s", r.Action, r.Body)
		}
		return awstest.JSON(http.StatusOK, "{}")
	})
	testutil.Must(t, receive(t, c).Receipt.Return(t.Context()))
	testutil.Must(t, c.Close(t.Context())) // it still has the second message
}
