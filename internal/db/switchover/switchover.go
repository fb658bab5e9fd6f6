// Package switchover notices that a database's URL leads to another server while the old one
// stays up. It serves every kind of database; pgserver, mysqlserver and mongobase connect it to
// their drivers.
//
// No error tells of such a move, so a [Tracker] records the server of each connection, and
// compares it with that of a new connection, the probe. It then ends the connections to other
// servers. Their owners reconnect as they do after a crash.
//
// A URL can also lead to several servers on purpose. Three rules keep that from causing a loop:
//
//   - A read-only server is never the goal of a move.
//   - Several probes in a row must reach the same server.
//   - A server that was left twice is left again only after all probes of a minute have agreed.
//     That time doubles with each further move. It does not delay the first move to a server.
//
// After a move, only a connection from before it leads to the old server. This witness counts the
// events that were left there, or that the application still writes there. Copies that the old
// server replicates from the new one do not count. A store's tracker takes the witness from the
// store's pool, see [Pooled]. Other trackers keep their last probe open, unless the server is short
// of connections, because delivery may need its place.
//
// Behind PgBouncer, a process reaches the new server when the pooler does. In transaction mode, no
// connection then leads to the old server, so the events that are left there cannot be counted.
package switchover

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/relay/driver"
)

// Server is what a connection has reached.
type Server struct {
	// ID differs between two running servers, even if one is a clone. A restart may change it.
	ID string
	// Name is for people. A restart at the same address keeps it.
	Name string
	// Data is set for a tracker's probes, if the server tells. A restart keeps it at any address,
	// and so does a clone. A promoted standby has another.
	Data     string
	Writable bool
	// Lineage is set for the probes of a [Pooled] tracker.
	Lineage Lineage
}

// Unidentified is the ID of every server that refuses to tell its own.
const Unidentified = "unidentified"

// ErrUnidentified comes with the complete result of a check that has reached such a server.
var ErrUnidentified = errors.New("the server refuses the query that identifies it, so a switchover needs a restart")

// IfRefused turns the error of an identifying query into an unidentified server, unless it may pass.
func IfRefused(err error) (Server, error) {
	if kind := sqlcode.Of(err); kind == sqlcode.None || kind.Busy() || kind.Unavailable() {
		return Server{}, err
	}
	return Server{ID: Unidentified, Name: "an unidentified server", Writable: true}, nil
}

// Probe is a connection that belongs to a [Tracker].
type Probe interface {
	Identify(ctx context.Context) (Server, error)
	// Count counts the rows of a SQL query or the documents of a collection, up to [MaxCount].
	Count(ctx context.Context, source string) (int64, error)
	Close()
}

// SQLProbe is a [Probe] of a SQL database.
type SQLProbe interface {
	// Data returns [Server].Data.
	Data(ctx context.Context) (string, error)
	// Value returns the result of a query for one text.
	Value(ctx context.Context, query string) (string, error)
}

// Outbox says how to look at the events on a server. The zero value is for a tracker without any.
type Outbox struct {
	// Pending names the undelivered events for [Probe.Count].
	Pending string
	// Beat is the query for the relays' latest heartbeat, or empty.
	Beat string
}

// MaxCount is where a count of events stops.
const MaxCount = 10_000

// Link is a connection that a [Tracker] may end. Its functions are called beside its normal use.
type Link struct {
	Server Server
	// Identify replaces Server for a client that changes servers by itself, as in a replica set.
	Identify func(context.Context) (Server, error)
	// Closed is closed with the connection.
	Closed <-chan struct{}
	// End keeps the connection from being used again.
	End func()
}

const (
	confirmations = 4 // further probes before a move
	freeMoves     = 2 // away from one server, without a wait
	firstWait     = time.Minute
	forgetAfter   = 24 * time.Hour
	// watchFor is how long the old server is watched after its count has last changed.
	watchFor = time.Hour
	// crowdedFor is how long no probe stays open after one has found no room.
	crowdedFor = time.Hour
	// askTimeout bounds a question to a server that may be gone.
	askTimeout = 2 * time.Second
	// Interval is the time between the checks of an unattended tracker.
	Interval = silence.DefaultLease / 2
)

var errClosed = errors.New("closed")

// Tracker follows one URL. It is safe for concurrent use.
type Tracker struct {
	dial       func(context.Context) (Probe, error)
	unattended bool
	pool       Pool                        // nil unless the tracker is [Pooled]
	offered    chan struct{}               // signals a new spare
	route      func(context.Context) Route // nil unless the tracker is [Tracker.Sharing]
	stopping   atomic.Pointer[shutdown]    // see [Tracker.NoteShutdown]

	mu        sync.Mutex
	links     map[*Link]struct{}
	scheduled bool
	closed    bool
	wanted    string // the ID of the server to which a spare is welcome
	spare     Probe  // a connection that the pool has given up; may be nil

	// The holder of turn owns the fields below it.
	turn       chan struct{}
	witness    witness
	former     formerServer
	own        ownProbe
	answer     string // the ID that all probes have reached since agreed
	agreed     time.Time
	described  Server               // the last that was asked for its Data
	crowded    time.Time            // when a probe last found no room
	departures map[string]departure // by ID, also of the servers that were only moved to
}

type departure struct {
	times int
	last  time.Time
}

// New returns a tracker whose owner calls Check and Close. dial opens a connection with the
// current URL.
func New(dial func(context.Context) (Probe, error)) *Tracker {
	return &Tracker{dial: dial, links: map[*Link]struct{}{}, turn: make(chan struct{}, 1), departures: map[string]departure{}}
}

// Unattended returns a tracker that checks by itself for as long as it has open connections. It
// keeps no witness, and needs no Close.
func Unattended(dial func(context.Context) (Probe, error)) *Tracker {
	t := New(dial)
	t.unattended = true
	return t
}

// Add records a new connection.
func (t *Tracker) Add(l Link) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dropClosed()
	t.links[&l] = struct{}{}
	t.schedule()
}

func (t *Tracker) dropClosed() {
	for l := range t.links {
		select {
		case <-l.Closed:
			delete(t.links, l)
		default:
		}
	}
}

func (t *Tracker) openLinks() []*Link {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dropClosed()
	return slices.Collect(maps.Keys(t.links))
}

func (t *Tracker) schedule() {
	if !t.unattended || t.scheduled || len(t.links) == 0 {
		return
	}
	t.scheduled = true
	time.AfterFunc(Interval, func() {
		if len(t.openLinks()) > 0 {
			ctx, cancel := context.WithTimeout(context.Background(), 3*Interval)
			defer cancel()
			_, _ = t.Check(ctx, "") // the connections' own statements report an outage
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		t.scheduled = false
		t.schedule()
	})
}

// Result is the outcome of a check.
type Result struct {
	driver.Switchover
	// Reached is the server of the probe.
	Reached Server
	// Sole says that it is writable, and that no connection to another server remains.
	Sole bool
}

// Check opens a probe, and ends the connections to servers that the URL no longer leads to.
// pending names the undelivered events for [Probe.Count], or is empty.
func (t *Tracker) Check(ctx context.Context, pending string) (Result, error) {
	return t.CheckOutbox(ctx, Outbox{Pending: pending})
}

// CheckOutbox is Check for an outbox whose old server may become a replica of the new one.
func (t *Tracker) CheckOutbox(ctx context.Context, o Outbox) (Result, error) {
	select {
	case t.turn <- struct{}{}:
		defer t.endTurn()
	case <-ctx.Done():
		return Result{}, ctx.Err()
	}
	if t.isClosed() {
		return Result{}, errClosed
	}
	probe, err := t.probeOrShare(ctx)
	if err != nil {
		return Result{}, err
	}
	defer probe.close()
	r := Result{Reached: probe.Server}
	if !probe.Writable {
		return r, nil
	}
	strays, others := t.elsewhere(ctx, probe.ID)
	if len(others) > 0 {
		if sure, err := t.confirm(ctx, probe.ID, others); !sure {
			r.Switchover = t.former.recount(ctx, o)
			return r, err
		}
		r.Switchover = t.leave(ctx, probe.Server, strays, others, o)
	} else {
		r.Switchover = t.former.recount(ctx, o)
	}
	t.witness, probe = probe, t.witness
	t.want(r.Reached.ID, false)
	r.Sole = true
	if r.Reached.ID == Unidentified {
		return r, ErrUnidentified
	}
	return r, nil
}

// Crowded reports whether a check has failed because the server had no connection left.
// Poolers have no code for that: PgBouncer reports a protocol violation, and Supavisor an internal error.
func Crowded(err error) bool {
	return err != nil && sqlcode.Of(err).In(sqlcode.NoConnectionLeft, sqlcode.LimitReached, sqlcode.ProtocolViolation, sqlcode.Internal)
}

func (t *Tracker) reserve(ctx context.Context) (release func(), err error) {
	if t.pool == nil {
		return func() {}, nil
	}
	return t.pool.Reserve(ctx)
}

// probe opens a connection. With a route, it records what other trackers may confirm.
func (t *Tracker) probe(ctx context.Context, route Route) (witness, error) {
	t.own = ownProbe{}
	release, err := t.reserve(ctx)
	if err != nil {
		return witness{}, err
	}
	defer release()
	conn, err := t.dial(ctx)
	if err != nil {
		if Crowded(err) {
			t.giveWay()
		}
		return witness{}, err
	}
	server, err := conn.Identify(ctx)
	if err != nil {
		conn.Close()
		if errors.Is(ctx.Err(), context.DeadlineExceeded) { // a full pooler accepts the login and queues the query
			t.giveWay()
		}
		return witness{}, err
	}
	if server.ID != t.answer {
		t.answer, t.agreed = server.ID, time.Now()
	}
	if p, ok := conn.(DirectProbe); ok && route.Address != "" && server.Writable && server.ID != Unidentified {
		t.own = ownProbe{route, p.Process(ctx), time.Now()}
	}
	w := witness{t.describe(ctx, server, conn), conn}
	if t.pool != nil || time.Since(t.crowded) < crowdedFor {
		w.close()
	}
	return w, nil
}

// describe adds the server's Data and Lineage. It asks for the Data once for each server, and again after a promotion.
func (t *Tracker) describe(ctx context.Context, server Server, conn Probe) Server {
	isNew := server.ID != t.described.ID || server.Writable != t.described.Writable
	if p, ok := conn.(SQLProbe); ok && !t.unattended && isNew {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		t.described = server
		t.described.Data, _ = p.Data(ctx) // without it, only the name tells a restart
	}
	if server.ID == t.described.ID {
		t.traceLineage(ctx, conn, isNew)
		server.Data, server.Lineage = t.described.Data, t.described.Lineage
	}
	return server
}

// look reads the outbox on the server with this ID, over a new connection.
func (t *Tracker) look(ctx context.Context, id string, o Outbox) (sight, bool) {
	release, err := t.reserve(ctx)
	if err != nil {
		return sight{}, false
	}
	defer release()
	conn, err := t.dial(ctx)
	if err != nil {
		return sight{}, false
	}
	w := witness{Server{ID: id}, conn}
	defer w.close()
	s := w.look(ctx, o)
	return s, s.pending >= 0
}

func (t *Tracker) giveWay() {
	t.crowded = time.Now()
	t.witness.close()
}

// elsewhere returns the connections to other servers than id, and the IDs of those servers and
// of the witness's.
func (t *Tracker) elsewhere(ctx context.Context, id string) (strays []*Link, others map[string]bool) {
	others = map[string]bool{}
	if t.witness.ID != "" && t.witness.ID != id {
		others[t.witness.ID] = true
	}
	for _, l := range t.openLinks() {
		server := l.Server
		if l.Identify != nil {
			server = ask(ctx, l.Identify)
		}
		if server.ID != id {
			strays, others[server.ID] = append(strays, l), true
		}
	}
	return strays, others
}

// confirm reports whether the other servers may be left for the server id.
func (t *Tracker) confirm(ctx context.Context, id string, others map[string]bool) (bool, error) {
	maps.DeleteFunc(t.departures, func(_ string, d departure) bool { return time.Since(d.last) > forgetAfter })
	_, known := t.departures[id]
	for other := range others {
		if n := t.departures[other].times - freeMoves; known && n >= 0 && time.Since(t.agreed) < firstWait<<n {
			return false, nil
		}
	}
	for range confirmations {
		again, err := t.probe(ctx, Route{})
		if again.close(); err != nil || again.ID != id || !again.Writable {
			return false, err
		}
	}
	return true, nil
}

// leave ends the stray connections, and describes the move unless it was only a restart or an election.
func (t *Tracker) leave(ctx context.Context, to Server, strays []*Link, others map[string]bool, o Outbox) (news driver.Switchover) {
	for id := range others {
		t.departures[id] = departure{t.departures[id].times + 1, time.Now()}
	}
	t.departures[to.ID] = departure{t.departures[to.ID].times, time.Now()}
	from := t.witness
	if from.ID == "" { // the move came before the first check
		from.Server = strays[0].Server
	}
	if t.pool != nil && from.ID != to.ID {
		from.conn = t.recall(ctx, from.ID, slices.ContainsFunc(t.openLinks(), func(l *Link) bool { return l.Identify != nil || l.Server.ID == from.ID }))
		t.witness = from
	}
	if from.ID != "" && from.ID != to.ID && !from.restartedAs(ctx, to) {
		t.former.close()
		t.former, t.witness = newFormerServer(from, to, t.look), witness{}
		t.former.handedOver = t.handedOver(from.Server, to)
		news = t.former.announce(ctx, o)
		for _, l := range t.openLinks() {
			if l.Identify != nil && !slices.Contains(strays, l) { // its pool may lead to both servers
				strays = append(strays, l)
			}
		}
	}
	for _, l := range strays {
		l.End()
		t.mu.Lock()
		delete(t.links, l)
		t.mu.Unlock()
	}
	return news
}

// Close closes the tracker's own connections, or has a running check close them.
func (t *Tracker) Close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.want("", false)
	select {
	case t.turn <- struct{}{}:
		t.endTurn()
	default:
	}
}

func (t *Tracker) isClosed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.closed
}

func (t *Tracker) endTurn() {
	t.mu.Lock() // until the turn is free, so that no Close falls in between
	defer t.mu.Unlock()
	if t.closed || t.unattended {
		t.witness.close()
		t.former.close()
	}
	<-t.turn
}
