package sqs

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/postrider/postrider/broker/aws/internal/session"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/protocol/redelivery"
)

// A redrive policy moves a message to another queue after some receives, and later messages of its
// key then pass it. Each restart of a consumer counts, also for healthy messages.
const (
	// leastReceives is the lowest maxReceiveCount that restarts are not expected to reach.
	leastReceives = 100
	checkInterval = time.Minute
)

var unknownRedrive = redelivery.Limit{Remedy: "make sure that no redrive policy has a maxReceiveCount below 100 (sqs:GetQueueAttributes lets the client see that)"}

// checkRedrive reads the redrive policy if that is due, and refuses a low limit.
func (c *Client) checkRedrive(ctx context.Context) error {
	if c.cfg.DeliveryLimitLifted || time.Since(c.checked) < checkInterval {
		return nil
	}
	var text string
	denied := false
	err := c.request(ctx, func(client *sqs.Client, url string) error {
		out, err := client.GetQueueAttributes(ctx, &sqs.GetQueueAttributesInput{
			QueueUrl: &url, AttributeNames: []types.QueueAttributeName{types.QueueAttributeNameRedrivePolicy},
		})
		denied = session.Denied(err)
		if err == nil {
			text = out.Attributes[string(types.QueueAttributeNameRedrivePolicy)]
		} else if !denied {
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	if text != "" {
		var policy struct{ MaxReceiveCount json.Number } // a number, or one in quotes
		if err := json.Unmarshal([]byte(text), &policy); err != nil {
			return fmt.Errorf("read the redrive policy: %w", err)
		}
		if n, _ := policy.MaxReceiveCount.Int64(); n < leastReceives {
			return errclass.Hint(fmt.Errorf("its redrive policy has a delivery limit of %d, so restarts would move healthy events out of their order", n),
				"set maxReceiveCount to 1000, or remove the policy; the consumer keeps its own dead letters")
		}
	}
	c.checked, c.limitUnknown = time.Now(), denied
	return nil
}

func failedReceives(m *types.Message) int {
	n, _ := strconv.Atoi(m.Attributes[countAttribute])
	return n - 1
}
