package daemon

import (
	"context"
	"sync/atomic"

	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/internal/receive/rebuilding"
	"github.com/postrider/postrider/relay"
)

// listSender sends the events of a rebuild to the destinations of the running configuration.
type listSender struct {
	assembler Assembler
	running   *Assembled
	delivery  atomic.Pointer[delivery]
}

// delivery is the relay's configuration for one set of adapters.
type delivery struct {
	of  *adapters
	cfg relay.Config
}

// apply is a [rebuilding.Apply].
func (s *listSender) apply(ctx context.Context, branch string, it rebuilding.Item) error {
	d, current := s.delivery.Load(), s.running.adapters.Load()
	if d == nil || d.of != current {
		d = &delivery{of: current, cfg: current.engineConfig()}
		deliveryOf(s.assembler, current.Cfg.Consumers[0], nil)(&d.cfg)
		s.delivery.Store(d)
	}
	return consume.ApplyListed(ctx, d.cfg, branch, it)
}
