package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/internal/contract/xtime"
)

// leadersAge is how long the client believes who leads its partitions.
const leadersAge = 5 * time.Second

// followLeaders keeps asking for the leaders until ctx ends. One that is cut off from the cluster does
// not know that it was replaced, and answers each fetch without records and without an error.
func followLeaders(ctx context.Context, client *kgo.Client) {
	for xtime.Sleep(ctx, leadersAge) {
		client.ForceMetadataRefresh()
	}
}
