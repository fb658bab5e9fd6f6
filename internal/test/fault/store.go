package fault

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

// NewStore wraps a store. The result finds locks and has a spare lease only if s does. It always has
// the other optional interfaces: where s has none, Listen says so, Arm and Probe do nothing, and the
// others return [errors.ErrUnsupported].
//
// Close is passed on also after a crash, for a test to clean up.
func NewStore(s storeapi.Store, in *Injector) storeapi.Store {
	return (&store{inner: s, leaser: s, in: in}).withAbilities()
}

// WithoutLeases hides the other relays, so that each relay on the store believes that it owns all lanes.
func WithoutLeases(s storeapi.Store) storeapi.Store {
	return (&store{inner: s, leaser: &soleLease{Leaser: s}, in: New(nil)}).withAbilities()
}

type store struct {
	inner  storeapi.Store
	leaser storeapi.Leaser
	in     *Injector
}

func (s *store) withAbilities() storeapi.Store {
	type lockingStore struct {
		*store
		storeapi.LockFinder
	}
	finder, findsLocks := s.inner.(storeapi.LockFinder)
	spare, hasSpare := s.inner.(storeapi.SpareLease)
	switch {
	case findsLocks && hasSpare:
		return struct {
			lockingStore
			storeapi.SpareLease
		}{lockingStore{s, finder}, spare}
	case findsLocks:
		return lockingStore{s, finder}
	}
	return s
}

// do makes one call: fault, effect, fault.
func do[T any](ctx context.Context, in *Injector, method string, events int, effect func(context.Context) (T, error)) (T, error) {
	var zero T
	f, err := in.begin(ctx, method, events)
	if err != nil {
		return zero, err
	}
	alive, cancel := in.alive(ctx)
	out, err := effect(alive)
	cancel()
	if lost := in.end(ctx, f); lost != nil {
		return zero, lost
	}
	return out, err
}

type none = struct{}

type heldPage struct {
	keys []storeapi.Key
	next storeapi.Key
}

func (s *store) Open(ctx context.Context) (storeapi.Server, error) {
	return do(ctx, s.in, "Open", 0, s.inner.Open)
}

func (s *store) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	return do(ctx, s.in, "Fetch", 0, func(ctx context.Context) (storeapi.Fetched, error) { return s.inner.Fetch(ctx, q) })
}

func (s *store) ReadKeys(ctx context.Context, keys []storeapi.Key, limit int) ([]storeapi.KeyRead, error) {
	return do(ctx, s.in, "ReadKeys", 0, func(ctx context.Context) ([]storeapi.KeyRead, error) {
		return s.inner.ReadKeys(ctx, keys, limit)
	})
}

func (s *store) HeldKeys(ctx context.Context, after storeapi.Key, limit int) (keys []storeapi.Key, next storeapi.Key, err error) {
	page, err := do(ctx, s.in, "HeldKeys", 0, func(ctx context.Context) (page heldPage, err error) {
		page.keys, page.next, err = s.inner.HeldKeys(ctx, after, limit)
		return page, err
	})
	return page.keys, page.next, err
}

func (s *store) Settle(ctx context.Context, b storeapi.Settlement) (storeapi.Settled, error) {
	rows := len(b.Delivered) + len(b.Marks) + len(b.Dead)
	return do(ctx, s.in, "Settle", rows, func(ctx context.Context) (storeapi.Settled, error) { return s.inner.Settle(ctx, b) })
}

func (s *store) Promote(ctx context.Context, limit int) (storeapi.Promoted, error) {
	return do(ctx, s.in, "Promote", 0, func(ctx context.Context) (storeapi.Promoted, error) { return s.inner.Promote(ctx, limit) })
}

func (s *store) Keep(ctx context.Context) (storeapi.Kept, error) {
	return do(ctx, s.in, "Keep", 0, s.inner.Keep)
}

func (s *store) Close() error { return s.inner.Close() }

func (s *store) Listen(ctx context.Context, ring func()) error {
	w, ok := s.inner.(storeapi.Waker)
	if !ok {
		return errors.New("store has no wake-up")
	}
	_, err := do(ctx, s.in, "Listen", 0, func(ctx context.Context) (none, error) { return none{}, w.Listen(ctx, ring) })
	return err
}

func (s *store) Arm(ctx context.Context) error {
	w, ok := s.inner.(storeapi.Waker)
	if !ok {
		return nil
	}
	_, err := do(ctx, s.in, "Arm", 0, func(ctx context.Context) (none, error) { return none{}, w.Arm(ctx) })
	return err
}

func (s *store) Tail(ctx context.Context, t storeapi.Tail) error {
	tailer, ok := s.inner.(storeapi.Tailer)
	if !ok {
		return errors.ErrUnsupported
	}
	started := t.Started
	t.Started = func(inner storeapi.Stream) {
		if inner != nil {
			inner = &stream{inner, s.in}
		}
		started(inner)
	}
	_, err := do(ctx, s.in, "Tail", 0, func(ctx context.Context) (none, error) { return none{}, tailer.Tail(ctx, t) })
	return err
}

type stream struct {
	inner storeapi.Stream
	in    *Injector
}

func (s *stream) Next(ctx context.Context, q storeapi.StreamQuery) (storeapi.Tailed, error) {
	return do(ctx, s.in, "Next", 0, func(ctx context.Context) (storeapi.Tailed, error) { return s.inner.Next(ctx, q) })
}

func (s *store) Floors(ctx context.Context, q storeapi.FloorQuery) (floors map[string]storeapi.RowID, upTo storeapi.RowID, err error) {
	f, ok := s.inner.(storeapi.Floorer)
	if !ok {
		return nil, storeapi.RowID{}, nil
	}
	floors, err = do(ctx, s.in, "Floors", 0, func(ctx context.Context) (map[string]storeapi.RowID, error) {
		floors, to, err := f.Floors(ctx, q)
		upTo = to
		return floors, err
	})
	if err != nil {
		upTo = storeapi.RowID{}
	}
	return floors, upTo, err
}

func (s *store) Ping(ctx context.Context) (int, error) {
	return do(ctx, s.in, "Ping", 0, s.inner.Ping)
}

func (s *store) Compete(ctx context.Context, q storeapi.ClaimQuery, publish func(context.Context, []storeapi.Row) storeapi.Settlement) (storeapi.Claimed, error) {
	c, ok := s.inner.(storeapi.Claimer)
	if !ok {
		return storeapi.Claimed{}, errors.ErrUnsupported
	}
	// The outcomes of a process that died in publish never reach the database.
	mortal := func(ctx context.Context, rows []storeapi.Row) storeapi.Settlement {
		out := publish(ctx, rows)
		if s.in.pass() != nil {
			return storeapi.Settlement{}
		}
		return out
	}
	return do(ctx, s.in, "Compete", 0, func(ctx context.Context) (storeapi.Claimed, error) { return c.Compete(ctx, q, mortal) })
}

func (s *store) SetPaused(ctx context.Context, c storeapi.Control) error {
	_, err := do(ctx, s.in, "SetPaused", 0, func(ctx context.Context) (none, error) { return none{}, s.inner.SetPaused(ctx, c) })
	return err
}

func (s *store) Split(ctx context.Context, splits []storeapi.Split) []storeapi.SplitResult {
	rows := 0
	for _, split := range splits {
		rows += len(split.Rows)
	}
	results, err := do(ctx, s.in, "Split", rows, func(ctx context.Context) ([]storeapi.SplitResult, error) {
		splitter, ok := s.inner.(storeapi.Splitter)
		if !ok {
			return nil, errors.ErrUnsupported
		}
		return splitter.Split(ctx, splits), nil
	})
	if err != nil {
		return slices.Repeat([]storeapi.SplitResult{{Err: err}}, len(splits))
	}
	return results
}

func (s *store) SetBranches(ctx context.Context, records map[string]storeapi.Record) (map[string]storeapi.RecordResult, error) {
	splitter, ok := s.inner.(storeapi.Splitter)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return do(ctx, s.in, "SetBranches", 0, func(ctx context.Context) (map[string]storeapi.RecordResult, error) {
		return splitter.SetBranches(ctx, records)
	})
}

func (s *store) Records(ctx context.Context, topics []string) ([]storeapi.Control, error) {
	lister, ok := s.inner.(storeapi.RecordLister)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return do(ctx, s.in, "Records", len(topics), func(ctx context.Context) ([]storeapi.Control, error) { return lister.Records(ctx, topics) })
}

func (s *store) Retention() time.Duration {
	if lister, ok := s.inner.(storeapi.RecordLister); ok {
		return lister.Retention()
	}
	return 0
}

func (s *store) Report(ctx context.Context) (driver.Report, error) {
	return do(ctx, s.in, "Report", 0, s.inner.Report)
}

func (s *store) DiskBytes(ctx context.Context) (int64, error) {
	z, ok := s.inner.(storeapi.Sizer)
	if !ok {
		return 0, errors.ErrUnsupported
	}
	return do(ctx, s.in, "DiskBytes", 0, z.DiskBytes)
}

func (s *store) Resolve(ctx context.Context, query string, ids []storeapi.RowID, row func(storeapi.RowID, []byte) error) (string, error) {
	r, ok := s.inner.(storeapi.Resolver)
	if !ok {
		return "", errors.ErrUnsupported
	}
	return do(ctx, s.in, "Resolve", len(ids), func(ctx context.Context) (string, error) { return r.Resolve(ctx, query, ids, row) })
}

func (s *store) Probe(ctx context.Context, ids []storeapi.RowID) (map[storeapi.RowID]storeapi.Ref, error) {
	p, ok := s.inner.(storeapi.Prober)
	if !ok {
		return map[storeapi.RowID]storeapi.Ref{}, nil
	}
	return do(ctx, s.in, "Probe", len(ids), func(ctx context.Context) (map[storeapi.RowID]storeapi.Ref, error) { return p.Probe(ctx, ids) })
}

func (s *store) Join(ctx context.Context, m driver.Member) (driver.Fence, error) {
	return do(ctx, s.in, "Join", 0, func(ctx context.Context) (driver.Fence, error) { return s.leaser.Join(ctx, m) })
}

func (s *store) Convert(ctx context.Context) error {
	_, err := do(ctx, s.in, "Convert", 0, func(ctx context.Context) (none, error) { return none{}, s.leaser.Convert(ctx) })
	return err
}

func (s *store) Places(ctx context.Context) (string, error) {
	return do(ctx, s.in, "Places", 0, s.leaser.Places)
}

func (s *store) SetPlaces(ctx context.Context, record string) error {
	_, err := do(ctx, s.in, "SetPlaces", 0, func(ctx context.Context) (none, error) { return none{}, s.leaser.SetPlaces(ctx, record) })
	return err
}

func (s *store) Renew(ctx context.Context, f driver.Fence, report string) ([]driver.Member, error) {
	return do(ctx, s.in, "Renew", 0, func(ctx context.Context) ([]driver.Member, error) { return s.leaser.Renew(ctx, f, report) })
}

func (s *store) Evict(ctx context.Context, f driver.Fence, dead driver.Member) (bool, error) {
	return do(ctx, s.in, "Evict", 0, func(ctx context.Context) (bool, error) { return s.leaser.Evict(ctx, f, dead) })
}

func (s *store) Claim(ctx context.Context, f driver.Fence, lanes driver.Lanes) (driver.Lanes, error) {
	return do(ctx, s.in, "Claim", 0, func(ctx context.Context) (driver.Lanes, error) { return s.leaser.Claim(ctx, f, lanes) })
}

func (s *store) Release(ctx context.Context, f driver.Fence, lanes driver.Lanes) error {
	_, err := do(ctx, s.in, "Release", 0, func(ctx context.Context) (none, error) {
		return none{}, s.leaser.Release(ctx, f, lanes)
	})
	return err
}

func (s *store) Leave(ctx context.Context, f driver.Fence) error {
	_, err := do(ctx, s.in, "Leave", 0, func(ctx context.Context) (none, error) { return none{}, s.leaser.Leave(ctx, f) })
	return err
}

func (s *store) Attend(ctx context.Context, f driver.Fence, others []driver.Member) ([]string, error) {
	a, ok := s.leaser.(storeapi.Attender)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return do(ctx, s.in, "Attend", 0, func(ctx context.Context) ([]string, error) { return a.Attend(ctx, f, others) })
}

func (s *store) RestoreLanes(ctx context.Context) error {
	r, ok := s.leaser.(storeapi.LaneRestorer)
	if !ok {
		return nil
	}
	_, err := do(ctx, s.in, "RestoreLanes", 0, func(ctx context.Context) (none, error) { return none{}, r.RestoreLanes(ctx) })
	return err
}
