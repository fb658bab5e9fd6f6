package modeltest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/lockstore"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// fate is what the broker says to an event: the first times answers, then it is
// accepted; a final one is refused for ever.
type fate struct {
	kind  string // "", rejected, permanent, unknown, unavailable, left out (by the query)
	times int
	final bool
}

// step is one thing that happens, after a wait.
type step struct {
	wait     time.Duration
	op       string
	slot     int // of a transaction or of a relay
	topic    string
	key      string
	count    int // of events
	fate     fate
	schedule time.Duration
	lasts    time.Duration
	seed     uint64
}

// history is a whole run, drawn before it begins.
type history struct {
	relays      int
	leases      bool
	policy      string
	maxAttempts int
	batch       int
	perCall     time.Duration
	perEvent    time.Duration
	perTopic    bool // a destination for each topic
	mixes       bool
	lag         bool   // requests and replies take up to 300 ms each, which is no fault
	resolves    bool   // the database makes the payloads of topic b when they are sent
	tails       bool   // relays start with read: tail
	floors      bool   // fetches are slow, so that relays use floors
	branches    uint64 // the seed of the first routes with branches; 0 for none
	rollouts    bool   // a deployer changes those routes
	oneActive   bool   // the relays decide how many of them deliver
	inbox       bool   // the broker is a SQL inbox that can move
	competes    bool   // the relays make competing claims
	locks       bool   // other sessions lock rows
	hiddenLocks bool   // the store cannot find those locks
	customers   bool   // the broker posts to a customer for each topic and key
	checkpoint  trouble
	steps       []step
	open        func(*testing.T) database // nil: in memory
}

// world runs a history: writers, a database, a broker, and relays that come, go,
// stall and die.
type world struct {
	h      history
	db     database
	server *memory.Server
	model  model
	admin  administrator
	routes *rerouting // nil without branches
	deploy *deployer  // nil without rollouts
	inbox  inbox
	locks  lockstore.Locks

	customers customers

	mu      sync.Mutex
	answers map[string]int       // answers given, by payload
	fates   map[string]fate      // by payload
	down    map[string]time.Time // topics that are unreachable until then

	txs    map[int]*openTx
	n      int
	relays []*process
	log    lines
	moment time.Time // of the last call
	calls  int       // made at that moment
	spins  string
}

// lines keeps what the relays log, for a failure's report.
type lines struct {
	mu  sync.Mutex
	all []string
}

func (l *lines) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, string(line))
	return len(line), nil
}

func (l *lines) last(n int) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.all[max(0, len(l.all)-n):], "")
}

type openTx struct {
	transaction
	number int
	logged bool // only its commit may follow
	events []*written
}

// run plays the history, heals everything, waits until it is quiet and checks.
func (h history) run(t *testing.T) []string {
	ctx := t.Context()
	w := &world{
		h:       h,
		answers: map[string]int{}, fates: map[string]fate{}, down: map[string]time.Time{},
		txs: map[int]*openTx{}, inbox: inbox{servers: [][]arrival{nil}, accepted: map[arrival]bool{}},
	}
	checkpoint := h.checkpoint.hook(uint64(len(h.steps)))
	hook := func(ctx context.Context, method string, done bool) error {
		return cmp.Or(w.admin.hook(ctx, method, done), checkpoint(ctx, method, done))
	}
	w.db = inMemory{memory.New(memory.Config{Name: "model", Resolve: w.resolve, Hook: hook, CheckCopy: w.checkCopy}).Database}
	w.admin.world = w
	w.locks.Hidden = h.hiddenLocks
	if h.open != nil {
		w.db = h.open(t)
	}
	w.model = model{policy: h.policy, unordered: h.competes, refusal: map[string]int{}}
	cfg := memory.ServerConfig{Verdict: w.verdict, PerCall: h.perCall, PerEvent: h.perEvent, Mixes: h.mixes}
	if h.perTopic {
		cfg.Destination = func(e relay.Event) string { return e.Topic }
	}
	if h.branches != 0 {
		w.routes = newRerouting(w, h.branches)
		cfg.Verdict = w.routes.answer
	}
	if h.rollouts {
		w.deploy = newDeployer(w.routes, h.branches)
	}
	w.server = memory.NewBroker(cfg).Server
	for range h.relays {
		w.start(ctx)
	}
	for _, s := range h.steps {
		// Never two steps at one moment, so that times tell what came first.
		time.Sleep(s.wait + time.Microsecond)
		w.play(ctx, s)
	}
	return w.settleDown(ctx)
}

// settleDown heals everything and waits until nothing is due.
func (w *world) settleDown(ctx context.Context) (breaches []string) {
	for _, tx := range w.txs {
		w.commit(tx)
	}
	w.mu.Lock()
	clear(w.down)
	w.mu.Unlock()
	alive := 0
	for _, p := range w.relays {
		p.in.Use(p.calm)
		p.in.Release()
		p.in.Resume()
		if !p.gone {
			alive++
		}
	}
	if alive == 0 {
		w.start(ctx)
	}
	if w.routes != nil {
		breaches = w.routes.finish(ctx)
	}
	// Quiet for longer than the longest backoff, so that no late outcome is on
	// its way: a relay without a lease may change what another one wrote.
	for i, calm := 0, 0; calm < 90; i++ {
		if calm++; !w.quiet() {
			calm = 0
		}
		if i == 1800 {
			breaches = append(breaches, fmt.Sprintf("not quiet after half an hour: %s", w.describe()))
			break
		}
		time.Sleep(time.Second)
	}
	for _, p := range w.relays {
		p.cancel()
	}
	for i, p := range w.relays {
		select {
		case err := <-p.done:
			if err != nil {
				breaches = append(breaches, fmt.Sprintf("relay %d: Run returned %v", i, err))
			}
		case <-time.After(10 * time.Minute):
			breaches = append(breaches, fmt.Sprintf("relay %d: Run does not return", i))
		}
	}
	time.Sleep(longestDelay) // Run does not wait for a Tail whose end a fault delays
	if w.spins != "" {
		breaches = append(breaches, w.spins)
	}
	if w.routes != nil {
		breaches = append(breaches, w.routes.check()...)
	} else {
		breaches = append(breaches, w.model.check(w.db, w.server)...)
	}
	if w.h.inbox {
		breaches = append(breaches, w.checkInbox(ctx)...)
	}
	if len(breaches) > 0 {
		breaches = append(breaches, "the last lines of the relays' logs:\n"+w.log.last(40))
	}
	return breaches
}

// quiet: whatever is still pending waits behind a blocked head.
func (w *world) quiet() bool {
	blocked := map[relay.Key]bool{}
	held := w.db.Held()
	for _, h := range held {
		switch {
		case h.State == storeapi.HeldBlocked:
			blocked[h.Row.Key] = h.Row.Key.Key != ""
		case !blocked[h.Row.Key]:
			return false
		}
	}
	return len(held) == len(w.db.Pending())
}

func (w *world) describe() (out string) {
	held := map[storeapi.RowID]memory.Held{}
	for _, h := range w.db.Held() {
		held[h.ID] = h
	}
	for _, r := range w.db.Pending() {
		out += fmt.Sprintf(" %s[id %d, key %v, held %q, available %v]", r.Payload, r.ID.Int(), r.Key, held[r.ID].State, r.Available)
	}
	return out
}

func (w *world) play(ctx context.Context, s step) {
	switch s.op {
	case "insert": // into an open transaction, which begins with its first event
		tx := w.txs[s.slot]
		if tx == nil {
			w.n++
			tx = &openTx{transaction: w.db.begin(), number: w.n}
			w.txs[s.slot] = tx
		}
		if !tx.logged {
			w.insert(tx, s)
		}
	case "write": // in a transaction of its own
		w.n++
		tx := &openTx{transaction: w.db.begin(), number: w.n}
		w.insert(tx, s)
		w.commit(tx)
	case "commit":
		if tx := w.txs[s.slot]; tx != nil {
			w.commit(tx)
			delete(w.txs, s.slot)
		}
	case "rollback":
		if tx := w.txs[s.slot]; tx != nil && !tx.logged {
			tx.Rollback()
			delete(w.txs, s.slot)
		}
	case "log": // the commit is in the log, and waits for a standby
		if tx := w.txs[s.slot]; tx != nil {
			tx.logged = true
			tx.transaction.(*memory.Tx).Log()
		}
	case "lock":
		if rows := w.db.Pending(); len(rows) > 0 {
			w.locks.Lock(s.lasts, rows[s.seed%uint64(len(rows))])
		}
	case "full disk":
		w.fillDisk(s)
	case "dead customer", "unreachable customer", "slow customer":
		w.customers.fail(s)
	case "overflow":
		w.db.(inMemory).Overflow()
	case "outage":
		w.mu.Lock()
		w.down[s.topic] = time.Now().Add(s.lasts)
		w.mu.Unlock()
	case "failover":
		w.admin.failOver(s)
	case "backup", "restore", "promotion", "reset ids", "import", "swap", "rotate login":
		w.admin.play(s)
	case "edit routes", "revert routes", "roll":
		w.routes.play(ctx, s)
	case "follow", "paste again", "retire", "undo retire":
		w.routes.operator.play(ctx, s)
	case "roll back":
		w.deploy.rollBack(ctx, s)
	case "surge", "reload", "replace", "kill", "undo", "relapse":
		w.deploy.play(ctx, s)
	case "switchover":
		w.inbox.switchOver()
	case "hang up":
		w.db.(inMemory).HangUp()
	case "start":
		if len(w.live()) < 4 {
			w.start(ctx)
		}
	default:
		if live := w.live(); len(live) > 0 {
			w.disturb(ctx, live[s.slot%len(live)], s)
		}
	}
}

func (w *world) insert(tx *openTx, s step) {
	for range max(s.count, 1) {
		e := &written{n: len(w.model.events), tx: tx.number, inserted: time.Now(), fate: s.fate}
		e.fate.final = s.fate.kind == "permanent" || s.fate.kind == "rejected" && w.h.maxAttempts > 0 && s.fate.times >= w.h.maxAttempts
		row := relay.Row{Key: relay.Key{Topic: s.topic, Key: s.key}, Payload: fmt.Appendf(nil, "%s/%s/%d", s.topic, s.key, e.n)}
		if s.schedule > 0 {
			row.Available = e.inserted.Add(s.schedule)
		}
		if w.routes != nil {
			describeEvent(&row, e.n)
		}
		e.row = tx.Insert(row)[0]
		tx.events = append(tx.events, e)
		w.model.events = append(w.model.events, e)
		w.mu.Lock()
		w.fates[e.body()] = e.fate
		w.mu.Unlock()
		s.fate = fate{} // the first of several only
	}
}

func (w *world) commit(tx *openTx) {
	for _, e := range tx.events {
		e.committed = time.Now()
	}
	if err := tx.Commit(); err != nil {
		panic(err)
	}
}

// resolve answers the query of a route with each row's own payload.
func (w *world) resolve(_ context.Context, _ string, rows []relay.Row, answer func(storeapi.RowID, []byte) error) error {
	for _, r := range rows {
		if w.leavesOut(string(r.Payload)) {
			continue
		}
		if err := answer(r.ID, r.Payload); err != nil {
			return err
		}
	}
	return nil
}

func (w *world) leavesOut(body string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	f := w.fates[body]
	if f.kind == "left out" {
		w.answers[body]++
	}
	return f.kind == "left out" && w.answers[body] <= f.times
}

// verdict is the broker's answer.
func (w *world) verdict(e relay.Event) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	body := string(e.Payload)
	if time.Now().Before(w.down[e.Topic]) {
		return relay.Unavailable(errors.New("connection refused"))
	}
	f := w.fates[body]
	if f.kind == "left out" { // its answers are the query's
		return nil
	}
	w.answers[body]++
	if !f.final && w.answers[body] > f.times {
		return nil
	}
	switch f.kind {
	case "rejected":
		w.model.refusal[body]++
		return relay.Rejected(errors.New("try later"))
	case "permanent":
		w.model.refusal[body]++
		return relay.Permanent(errors.New("invalid"))
	case "unknown":
		return errors.New("something odd")
	case "unavailable":
		return relay.Unavailable(errors.New("overloaded"))
	}
	return nil
}

// database is what a history is played on.
type database interface {
	connect() relay.Store
	begin() transaction
	Pending() []relay.Row
	Held() []memory.Held
	Dead() []memory.Dead
	Delivered() []memory.Delivered
}

type transaction interface {
	Insert(rows ...relay.Row) []relay.Row
	Commit() error
	Rollback()
}

type inMemory struct{ *memory.Database }

func (m inMemory) connect() relay.Store { return m.Connect() }
func (m inMemory) begin() transaction   { return m.Begin() }
