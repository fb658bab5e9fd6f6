package fault

import (
	"context"
	"sync"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

// soleLease keeps one relay's lease in memory, and grants it every lane. Its fencing token is zero,
// which no store refuses.
type soleLease struct {
	storeapi.Leaser // for Convert

	mu   sync.Mutex
	self driver.Member
}

func (l *soleLease) change(f func(*driver.Member)) driver.Member {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(&l.self)
	return l.self
}

func (l *soleLease) Join(_ context.Context, m driver.Member) (driver.Fence, error) {
	m.Fence = driver.Fence{}
	return l.change(func(self *driver.Member) { *self = m }).Fence, nil
}

func (l *soleLease) Renew(_ context.Context, _ driver.Fence, report string) ([]driver.Member, error) {
	return []driver.Member{l.change(func(self *driver.Member) { self.Beat, self.Report = self.Beat+1, report })}, nil
}

func (l *soleLease) Claim(_ context.Context, _ driver.Fence, lanes driver.Lanes) (driver.Lanes, error) {
	l.change(func(self *driver.Member) { self.Lanes = self.Lanes.Union(lanes) })
	return lanes, nil
}

func (l *soleLease) Release(_ context.Context, _ driver.Fence, lanes driver.Lanes) error {
	l.change(func(self *driver.Member) { self.Lanes = self.Lanes.Minus(lanes) })
	return nil
}

func (l *soleLease) Leave(context.Context, driver.Fence) error { return nil }
