package consume

import (
	"context"

	"github.com/postrider/postrider/relay"
)

// Follow implements [relay.Follower].
func (d destination) Follow(ctx context.Context) (relay.Switchover, error) {
	if f, ok := d.Broker.(relay.Follower); ok {
		return f.Follow(ctx)
	}
	return relay.Switchover{}, nil
}
