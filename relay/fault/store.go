package fault

import (
	"context"
	"errors"
	"slices"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/relay"
)

// NewStore wraps a store. The result implements [relay.Leaser] if s does, and
// always the other optional interfaces: where s has none, Listen says so,
// Arm and Probe do nothing, and the others return [errors.ErrUnsupported].
//
// Close is passed on also after a crash, for a test to clean up.
func NewStore(s relay.Store, in *Injector) relay.Store {
	w := wrapStore(s, in)
	if l, ok := s.(relay.Leaser); ok {
		return &leasingStore{w, l}
	}
	return w
}

// WithoutLeases hides the leases of a store, so that every relay on it owns
// everything.
func WithoutLeases(s relay.Store) relay.Store {
	return wrapStore(s, New(nil))
}

type store struct {
	ability.RowLocks
	ability.BranchConditions
	ability.Spare

	inner relay.Store
	in    *Injector
}

func wrapStore(s relay.Store, in *Injector) *store {
	return &store{
		inner: s, in: in, Spare: ability.SpareIn(ability.SpareLeaseOf(s)),
		RowLocks: ability.RowLocksBy(ability.LockFinderOf(s)), BranchConditions: ability.BranchConditionsIn(ability.ConditionStoreOf(s)),
	}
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
	keys []relay.Key
	next relay.Key
}

func (s *store) Open(ctx context.Context) (relay.Server, error) {
	return do(ctx, s.in, "Open", 0, s.inner.Open)
}

func (s *store) Fetch(ctx context.Context, q relay.FetchQuery) (relay.Fetched, error) {
	return do(ctx, s.in, "Fetch", 0, func(ctx context.Context) (relay.Fetched, error) { return s.inner.Fetch(ctx, q) })
}

func (s *store) ReadKeys(ctx context.Context, keys []relay.Key, limit int) ([]relay.KeyRead, error) {
	return do(ctx, s.in, "ReadKeys", 0, func(ctx context.Context) ([]relay.KeyRead, error) {
		return s.inner.ReadKeys(ctx, keys, limit)
	})
}

func (s *store) HeldKeys(ctx context.Context, after relay.Key, limit int) (keys []relay.Key, next relay.Key, err error) {
	page, err := do(ctx, s.in, "HeldKeys", 0, func(ctx context.Context) (page heldPage, err error) {
		page.keys, page.next, err = s.inner.HeldKeys(ctx, after, limit)
		return page, err
	})
	return page.keys, page.next, err
}

func (s *store) Settle(ctx context.Context, b relay.Settlement) (relay.Settled, error) {
	rows := len(b.Delivered) + len(b.Marks) + len(b.Dead)
	return do(ctx, s.in, "Settle", rows, func(ctx context.Context) (relay.Settled, error) { return s.inner.Settle(ctx, b) })
}

func (s *store) Promote(ctx context.Context, limit int) (int, error) {
	return do(ctx, s.in, "Promote", 0, func(ctx context.Context) (int, error) { return s.inner.Promote(ctx, limit) })
}

func (s *store) Keep(ctx context.Context) (relay.Kept, error) {
	return do(ctx, s.in, "Keep", 0, s.inner.Keep)
}

func (s *store) Close() error { return s.inner.Close() }

func (s *store) Listen(ctx context.Context, ring func()) error {
	w, ok := s.inner.(relay.Waker)
	if !ok {
		return errors.New("store has no wake-up")
	}
	_, err := do(ctx, s.in, "Listen", 0, func(ctx context.Context) (none, error) { return none{}, w.Listen(ctx, ring) })
	return err
}

func (s *store) Arm(ctx context.Context) error {
	w, ok := s.inner.(relay.Waker)
	if !ok {
		return nil
	}
	_, err := do(ctx, s.in, "Arm", 0, func(ctx context.Context) (none, error) { return none{}, w.Arm(ctx) })
	return err
}

func (s *store) Tail(ctx context.Context, t relay.Tail) error {
	tailer, ok := s.inner.(relay.Tailer)
	if !ok {
		return errors.ErrUnsupported
	}
	started := t.Started
	t.Started = func(inner relay.Stream) {
		if inner != nil {
			inner = &stream{inner, s.in}
		}
		started(inner)
	}
	_, err := do(ctx, s.in, "Tail", 0, func(ctx context.Context) (none, error) { return none{}, tailer.Tail(ctx, t) })
	return err
}

type stream struct {
	inner relay.Stream
	in    *Injector
}

func (s *stream) Next(ctx context.Context, rows int, bytes int64) (relay.Tailed, error) {
	return do(ctx, s.in, "Next", 0, func(ctx context.Context) (relay.Tailed, error) { return s.inner.Next(ctx, rows, bytes) })
}

func (s *store) Floors(ctx context.Context, q relay.FloorQuery) (floors map[string]relay.RowID, upTo relay.RowID, err error) {
	f, ok := s.inner.(relay.Floorer)
	if !ok {
		return nil, relay.RowID{}, nil
	}
	floors, err = do(ctx, s.in, "Floors", 0, func(ctx context.Context) (map[string]relay.RowID, error) {
		floors, to, err := f.Floors(ctx, q)
		upTo = to
		return floors, err
	})
	if err != nil {
		upTo = relay.RowID{}
	}
	return floors, upTo, err
}

func (s *store) Ping(ctx context.Context) (int, error) {
	p, ok := s.inner.(relay.Pinger)
	if !ok {
		return 0, errors.ErrUnsupported
	}
	return do(ctx, s.in, "Ping", 0, p.Ping)
}

func (s *store) Compete(ctx context.Context, limit int, without []string, publish func(context.Context, []relay.Row) relay.Settlement) (int, error) {
	c, ok := s.inner.(relay.Claimer)
	if !ok {
		return 0, errors.ErrUnsupported
	}
	// The outcomes of a process that died in publish never reach the database.
	mortal := func(ctx context.Context, rows []relay.Row) relay.Settlement {
		out := publish(ctx, rows)
		if s.in.pass() != nil {
			return relay.Settlement{}
		}
		return out
	}
	return do(ctx, s.in, "Compete", 0, func(ctx context.Context) (int, error) { return c.Compete(ctx, limit, without, mortal) })
}

func (s *store) SetPaused(ctx context.Context, c relay.Control) error {
	p, ok := s.inner.(relay.Pauser)
	if !ok {
		return errors.ErrUnsupported
	}
	_, err := do(ctx, s.in, "SetPaused", 0, func(ctx context.Context) (none, error) { return none{}, p.SetPaused(ctx, c) })
	return err
}

func (s *store) Split(ctx context.Context, split relay.Split) ([]error, error) {
	splitter, ok := s.inner.(relay.Splitter)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return do(ctx, s.in, "Split", len(split.Rows), func(ctx context.Context) ([]error, error) { return splitter.Split(ctx, split) })
}

func (s *store) SetBranches(ctx context.Context, topic string, branches []string) ([]string, error) {
	splitter, ok := s.inner.(relay.Splitter)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return do(ctx, s.in, "SetBranches", 0, func(ctx context.Context) ([]string, error) { return splitter.SetBranches(ctx, topic, branches) })
}

func (s *store) Bulk() any { return s.bulk(s) }

// bulk has nothing for a [relay.MultiSchema]. The wrapper is none, so a relay would mix the schemas.
func (s *store) bulk(wrapper relay.Store) any {
	inner := ability.BulkOf[relay.Split, relay.Control](s.inner)
	if _, many := s.inner.(relay.MultiSchema); many || inner.Records == nil {
		return nil
	}
	outer := inner
	outer.Of = wrapper
	outer.Split = func(ctx context.Context, splits []relay.Split) []ability.SplitResult {
		rows := 0
		for _, split := range splits {
			rows += len(split.Rows)
		}
		results, err := do(ctx, s.in, "Split", rows, func(ctx context.Context) ([]ability.SplitResult, error) { return inner.Split(ctx, splits), nil })
		if err != nil {
			return slices.Repeat([]ability.SplitResult{{Err: err}}, len(splits))
		}
		return results
	}
	outer.SetBranches = func(ctx context.Context, wanted map[string][]string) (map[string]ability.RecordResult, error) {
		return do(ctx, s.in, "SetBranches", 0, func(ctx context.Context) (map[string]ability.RecordResult, error) {
			return inner.SetBranches(ctx, wanted)
		})
	}
	outer.Records = func(ctx context.Context, topics []string) ([]relay.Control, error) {
		return do(ctx, s.in, "Records", len(topics), func(ctx context.Context) ([]relay.Control, error) { return inner.Records(ctx, topics) })
	}
	return outer
}

func (s *store) WaitingBranches(ctx context.Context, topic string) ([]string, error) {
	splitter, ok := s.inner.(relay.Splitter)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return do(ctx, s.in, "WaitingBranches", 0, func(ctx context.Context) ([]string, error) { return splitter.WaitingBranches(ctx, topic) })
}

func (s *store) CheckBranches(ctx context.Context) error {
	checker, ok := s.inner.(ability.BranchChecker)
	_, err := do(ctx, s.in, "CheckBranches", 0, func(ctx context.Context) (none, error) {
		if !ok {
			return none{}, nil
		}
		return none{}, checker.CheckBranches(ctx)
	})
	return err
}

func (s *store) Report(ctx context.Context) (relay.Report, error) {
	r, ok := s.inner.(relay.Reporter)
	if !ok {
		return relay.Report{}, errors.ErrUnsupported
	}
	return do(ctx, s.in, "Report", 0, r.Report)
}

func (s *store) DiskBytes(ctx context.Context) (int64, error) {
	z, ok := s.inner.(relay.Sizer)
	if !ok {
		return 0, errors.ErrUnsupported
	}
	return do(ctx, s.in, "DiskBytes", 0, z.DiskBytes)
}

func (s *store) Resolve(ctx context.Context, query string, ids []relay.RowID, row func(relay.RowID, []byte) error) (string, error) {
	r, ok := s.inner.(relay.Resolver)
	if !ok {
		return "", errors.ErrUnsupported
	}
	return do(ctx, s.in, "Resolve", len(ids), func(ctx context.Context) (string, error) { return r.Resolve(ctx, query, ids, row) })
}

func (s *store) Probe(ctx context.Context, ids []relay.RowID) (map[relay.RowID]relay.Ref, error) {
	p, ok := s.inner.(relay.Prober)
	if !ok {
		return map[relay.RowID]relay.Ref{}, nil
	}
	return do(ctx, s.in, "Probe", len(ids), func(ctx context.Context) (map[relay.RowID]relay.Ref, error) { return p.Probe(ctx, ids) })
}

// leasingStore is a store with the leases of what it wraps.
type leasingStore struct {
	*store
	leaser relay.Leaser
}

func (s *leasingStore) Bulk() any { return s.bulk(s) }

func (s *leasingStore) Join(ctx context.Context, m relay.Member) (relay.Fence, error) {
	return do(ctx, s.in, "Join", 0, func(ctx context.Context) (relay.Fence, error) { return s.leaser.Join(ctx, m) })
}

func (s *leasingStore) Renew(ctx context.Context, f relay.Fence, unreachable []string) ([]relay.Member, error) {
	return do(ctx, s.in, "Renew", 0, func(ctx context.Context) ([]relay.Member, error) { return s.leaser.Renew(ctx, f, unreachable) })
}

func (s *leasingStore) Evict(ctx context.Context, f relay.Fence, dead relay.Member) (bool, error) {
	return do(ctx, s.in, "Evict", 0, func(ctx context.Context) (bool, error) { return s.leaser.Evict(ctx, f, dead) })
}

func (s *leasingStore) Claim(ctx context.Context, f relay.Fence, lanes relay.Lanes) (relay.Lanes, error) {
	return do(ctx, s.in, "Claim", 0, func(ctx context.Context) (relay.Lanes, error) { return s.leaser.Claim(ctx, f, lanes) })
}

func (s *leasingStore) Release(ctx context.Context, f relay.Fence, lanes relay.Lanes) error {
	_, err := do(ctx, s.in, "Release", 0, func(ctx context.Context) (none, error) {
		return none{}, s.leaser.Release(ctx, f, lanes)
	})
	return err
}

func (s *leasingStore) Leave(ctx context.Context, f relay.Fence) error {
	_, err := do(ctx, s.in, "Leave", 0, func(ctx context.Context) (none, error) { return none{}, s.leaser.Leave(ctx, f) })
	return err
}

func (s *leasingStore) Attend(ctx context.Context, f relay.Fence, others []relay.Member) ([]string, error) {
	a, ok := s.leaser.(relay.Attender)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return do(ctx, s.in, "Attend", 0, func(ctx context.Context) ([]string, error) { return a.Attend(ctx, f, others) })
}

func (s *leasingStore) RestoreLanes(ctx context.Context) error {
	r, ok := s.leaser.(relay.LaneRestorer)
	if !ok {
		return nil
	}
	_, err := do(ctx, s.in, "RestoreLanes", 0, func(ctx context.Context) (none, error) { return none{}, r.RestoreLanes(ctx) })
	return err
}
