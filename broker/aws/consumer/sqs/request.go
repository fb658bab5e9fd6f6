package sqs

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/postrider/postrider/broker/aws/internal/session"
	"github.com/postrider/postrider/internal/contract/errclass"
)

// most is how many messages SQS has in one request.
const most = 10

// ask requests messages and says what became of that.
func (c *Client) ask(ctx context.Context, limit int, to chan<- answer) {
	var a answer
	a.err = c.request(ctx, func(client *sqs.Client, url string) error {
		out, err := client.ReceiveMessage(ctx, &sqs.ReceiveMessageInput{
			QueueUrl: &url, MaxNumberOfMessages: int32(limit), MessageAttributeNames: []string{"All"},
			VisibilityTimeout: seconds(c.cfg.Visibility), WaitTimeSeconds: seconds(stand),
			MessageSystemAttributeNames: []types.MessageSystemAttributeName{groupAttribute, idAttribute, countAttribute},
		})
		if err != nil {
			return err
		}
		a.received = out.Messages
		return nil
	})
	to <- a
}

// show makes messages visible to others after a time; after none, they are handed back.
func (c *Client) show(ctx context.Context, receipts []*receipt, after time.Duration) []error {
	in := &sqs.ChangeMessageVisibilityBatchInput{}
	for i, r := range receipts {
		in.Entries = append(in.Entries, types.ChangeMessageVisibilityBatchRequestEntry{
			Id: sdk.String(strconv.Itoa(i)), ReceiptHandle: c.latest(r), VisibilityTimeout: seconds(after),
		})
	}
	return c.batch(ctx, len(receipts), func(client *sqs.Client, url string) ([]types.BatchResultErrorEntry, error) {
		in.QueueUrl = &url
		out, err := client.ChangeMessageVisibilityBatch(ctx, in)
		if err != nil {
			return nil, err
		}
		return out.Failed, nil
	})
}

func (c *Client) handBack(ctx context.Context, receipts []*receipt) []error {
	return c.show(ctx, receipts, 0)
}

// delete ends messages for good.
func (c *Client) delete(ctx context.Context, receipts []*receipt) []error {
	in := &sqs.DeleteMessageBatchInput{}
	for i, r := range receipts {
		in.Entries = append(in.Entries, types.DeleteMessageBatchRequestEntry{Id: sdk.String(strconv.Itoa(i)), ReceiptHandle: c.latest(r)})
	}
	return c.batch(ctx, len(receipts), func(client *sqs.Client, url string) ([]types.BatchResultErrorEntry, error) {
		in.QueueUrl = &url
		out, err := client.DeleteMessageBatch(ctx, in)
		if err != nil {
			return nil, err
		}
		return out.Failed, nil
	})
}

// batch makes a request with n entries, whose ids are their places. It returns an error
// for each.
func (c *Client) batch(ctx context.Context, n int, do func(*sqs.Client, string) ([]types.BatchResultErrorEntry, error)) []error {
	errs := make([]error, n)
	err := c.request(ctx, func(client *sqs.Client, url string) error {
		failed, err := do(client, url)
		for _, f := range failed {
			if i, err := strconv.Atoi(sdk.ToString(f.Id)); err == nil && i >= 0 && i < n {
				errs[i] = fmt.Errorf("refused: %s", sdk.ToString(f.Code))
			}
		}
		return err
	})
	for i := range errs {
		if err != nil {
			errs[i] = err
		}
	}
	return errs
}

// request does something with the queue, and makes errors of the SDK fit to be read.
func (c *Client) request(ctx context.Context, do func(client *sqs.Client, url string) error) error {
	l, err := c.session.Link(ctx)
	if err != nil {
		return err
	}
	url, err := c.queueURL(ctx, l.Client)
	if err == nil {
		if err = do(l.Client, url); err == nil {
			return nil
		}
	}
	meaning, forget := session.SQS.Failed(ctx, 1, err)
	if forget { // credentials are read again
		c.session.Forget(l)
	}
	if session.Denied(err) {
		meaning = errclass.Hint(meaning, "allow the consumer's role sqs:GetQueueUrl, sqs:ReceiveMessage, sqs:ChangeMessageVisibility and sqs:DeleteMessage")
	}
	return meaning
}

// queueURL asks SQS for it once, where the configuration has a name.
func (c *Client) queueURL(ctx context.Context, client *sqs.Client) (string, error) {
	if strings.Contains(c.cfg.Queue, "://") {
		return c.cfg.Queue, nil
	}
	c.mu.Lock()
	url := c.url
	c.mu.Unlock()
	if url != "" {
		return url, nil
	}
	in := &sqs.GetQueueUrlInput{QueueName: &c.cfg.Queue}
	if c.cfg.AWS.Account != "" {
		in.QueueOwnerAWSAccountId = &c.cfg.AWS.Account
	}
	out, err := client.GetQueueUrl(ctx, in)
	if err != nil {
		return "", err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.url = sdk.ToString(out.QueueUrl)
	return c.url, nil
}

func seconds(d time.Duration) int32 { return int32(d / time.Second) }

// gatherer makes batches of what many goroutines ask for one by one. Whoever comes while
// fewer than its requests are on their way sends one, with what waits; the others wait
// for the next. So nobody waits for a batch to fill.
type gatherer struct {
	send func(context.Context, []*receipt) []error

	mu      sync.Mutex
	sending int
	waiting []wish
}

type wish struct {
	receipt *receipt
	result  chan error
}

// atOnce bounds the requests on their way.
const atOnce = 4

// do asks for one receipt and waits for its result.
func (g *gatherer) do(ctx context.Context, r *receipt) error {
	w := wish{r, make(chan error, 1)}
	g.mu.Lock()
	g.waiting = append(g.waiting, w)
	if g.sending < atOnce {
		g.sending++
		go g.run(context.WithoutCancel(ctx)) // ends by the timeout of its requests
	}
	g.mu.Unlock()
	select {
	case err := <-w.result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// run sends batches until nothing waits.
func (g *gatherer) run(ctx context.Context) {
	for {
		g.mu.Lock()
		n := min(len(g.waiting), most)
		batch := g.waiting[:n:n]
		g.waiting = g.waiting[n:]
		if n == 0 {
			g.sending--
			g.mu.Unlock()
			return
		}
		g.mu.Unlock()
		receipts := make([]*receipt, n)
		for i, w := range batch {
			receipts[i] = w.receipt
		}
		for i, err := range g.send(ctx, receipts) {
			batch[i].result <- err
		}
	}
}

// Backlog returns the approximate number of messages that wait in the queue. It needs
// sqs:GetQueueAttributes, and may be called during Receive.
func (c *Client) Backlog(ctx context.Context) (messages int64, err error) {
	const name = types.QueueAttributeNameApproximateNumberOfMessages
	err = c.request(ctx, func(client *sqs.Client, url string) error {
		out, err := client.GetQueueAttributes(ctx, &sqs.GetQueueAttributesInput{QueueUrl: &url, AttributeNames: []types.QueueAttributeName{name}})
		if err == nil {
			messages, err = strconv.ParseInt(out.Attributes[string(name)], 10, 64)
		}
		return err
	})
	return messages, err
}
