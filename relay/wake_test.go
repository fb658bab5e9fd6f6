package relay

import (
	"context"
	"testing"
)

// ringingStore rings once, on the goroutine that listens.
type ringingStore struct {
	Store
	Waker
}

func (ringingStore) Listen(ctx context.Context, ring func()) error {
	ring()
	<-ctx.Done()
	return nil
}

// The pump resets its state after a failover while the store may be ringing.
// The race detector fails this test if a ring reads that state.
func TestListen_RingsWhileThePumpResets(t *testing.T) {
	p := &pump{store: ringingStore{}, commands: make(chan func(), 2)}
	ctx, cancel := context.WithCancel(t.Context())
	stopped := p.listen(ctx)
	p.fetcher.reset()
	<-p.bell
	cancel()
	<-stopped
	if len(p.bell) != 0 {
		t.Error("one ring arrived twice")
	}
}
