package redis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/stored/place"
	"github.com/postrider/postrider/relay"
)

// A server persists and replicates its writes in order, so all its streams are one log. A receipt has
// the server's run id, and a stream with an entry's id. An id is a time, so a later entry of another
// producer says nothing about ours: the audit looks for the entry itself.

var (
	_ brokerapi.Auditable = (*Broker)(nil)
	_ place.Identifier    = (*Broker)(nil)
)

// servers counts an epoch for each change of the server that takes a shard's events.
type servers struct {
	epoch atomic.Uint64
	runs  sync.Map // from a shard to its server's run id
}

var errOtherServer = relay.Unavailable(fmt.Errorf("publish to redis: %w", relay.ErrOtherSite))

// Hosts implements an interface of the relay.
func (b *Broker) Hosts() (hosts []string) {
	a, _ := b.cfg.address() // nothing is sent without one
	for _, host := range a.hosts {
		hosts = append(hosts, fmt.Sprint(host, "/", a.db, "/", b.cfg.SentinelMaster))
	}
	return hosts
}

// Epoch implements an interface of the relay.
func (b *Broker) Epoch() string { return strconv.FormatUint(b.servers.epoch.Load(), 10) }

// ServerID implements an interface of the relay.
func (b *Broker) ServerID(ctx context.Context) string {
	l, err := b.connect(ctx)
	if err != nil {
		return ""
	}
	defer b.links.give(l)
	_ = b.meet(ctx, l) // ctx asks for no epoch
	return l.runID()
}

// meet notes the server behind a link. It returns an error if ctx wants events sent in another epoch.
func (b *Broker) meet(ctx context.Context, l *link) error {
	shard, run := b.shard(l), l.runID()
	if known, _ := b.servers.runs.Load(shard); known != run {
		b.servers.epoch.Add(1)
		b.servers.runs.Store(shard, run)
		if known != nil {
			b.links.drop(l.addr) // they may lead to the former server
		}
	}
	if want := relay.SiteOf(ctx); want != "" && want != b.Epoch() {
		return errOtherServer
	}
	return nil
}

// identify asks a new connection which server it has reached. The client replaces a connection by
// itself, just before it writes a command, and that must not go to another server unnoticed.
func (l *link) identify(ctx context.Context, conn *goredis.Conn) error {
	text, err := conn.Info(ctx, "server").Result()
	if err != nil && !isAnswer(err) {
		return err
	}
	run := runIDOf(parseInfo(text))
	if old := l.server.Swap(&run); old != nil && *old != run && relay.SiteOf(ctx) != "" {
		return errOtherServer
	}
	return nil
}

func runIDOf(info map[string]string) string {
	const enough = 12 // of 40 random digits
	return info["run_id"][:min(len(info["run_id"]), enough)]
}

// runID is empty if the user may not ask.
func (l *link) runID() string {
	if run := l.server.Load(); run != nil {
		return *run
	}
	return ""
}

// giveReceipt tells the relay of the last entry of a pipeline.
func giveReceipt(ctx context.Context, l *link, stream, id string) {
	if take := brokerapi.CallOf(ctx).TakeReceipt; take != nil {
		take(brokerapi.Receipt{Server: l.runID(), Seq: seqOf(id), Entry: id + " " + stream})
	}
}

// idsPerMillisecond is more than a server can make.
const idsPerMillisecond = 1_000_000

// seqOf returns a number that sorts as an entry's id does, or 0 for anything else.
func seqOf(id any) uint64 {
	text, _ := id.(string)
	ms, n, _ := strings.Cut(text, "-")
	millis, _ := strconv.ParseUint(ms, 10, 43)
	count, _ := strconv.ParseUint(n, 10, 64)
	return millis*idsPerMillisecond + min(count, idsPerMillisecond-1)
}

// Audit implements an interface of the relay.
func (b *Broker) Audit(ctx context.Context, receipts []brokerapi.Receipt) []brokerapi.Verdict {
	verdicts := make([]brokerapi.Verdict, len(receipts))
	home, err := b.connect(ctx)
	if err != nil {
		return brokerapi.Unreached(err, len(receipts))
	}
	_ = b.meet(ctx, home)
	b.links.give(home)
	a := audit{broker: b, nodes: map[string]*node{}}
	defer a.close()
	for i, r := range receipts {
		verdicts[i] = a.judge(ctx, home.addr, r)
	}
	if slices.ContainsFunc(verdicts, func(v brokerapi.Verdict) bool { return v.Fate != brokerapi.Present }) {
		a.meetAgain(ctx)
	}
	return verdicts
}

// audit has the nodes that it has asked, and nil for those that cannot be asked.
type audit struct {
	broker *Broker
	nodes  map[string]*node
}

type node struct {
	*link
	release func()
	info    map[string]string
	streams map[string]*goredis.Cmd // the answers to XINFO STREAM
}

func (a *audit) close() {
	for _, n := range a.nodes {
		if n != nil {
			n.release()
			a.broker.links.give(n.link)
		}
	}
}

// meetAgain makes the epoch show a server that has changed during the audit.
func (a *audit) meetAgain(ctx context.Context) {
	for _, n := range a.nodes {
		if n == nil || n.info["role"] != "master" {
			continue
		}
		if text, err := n.client.Info(ctx, "server").Result(); err == nil {
			n.server.Store(new(runIDOf(parseInfo(text))))
		}
		if n.runID() != runIDOf(n.info) {
			_ = a.broker.meet(ctx, n.link)
		}
	}
}

// node returns a master, or nil. A replica may lag, which is no loss.
func (a *audit) node(ctx context.Context, addr string) *node {
	n, asked := a.nodes[addr]
	if !asked {
		a.nodes[addr] = nil
		l, err := a.broker.take(ctx, addr)
		if err != nil {
			return nil
		}
		n = &node{link: l, release: l.cutAfter(ctx), streams: map[string]*goredis.Cmd{}}
		a.nodes[addr] = n
		text, err := l.client.Info(ctx).Result()
		n.info = parseInfo(text)
		if err == nil {
			l.server.Store(new(runIDOf(n.info))) // a proxy keeps the connection through a failover
		}
		if err != nil && !isAnswer(err) {
			l.dead.Store(true)
		}
		if n.info["role"] == "slave" || l.dead.Load() {
			a.broker.lost(ctx, addr)
		} else {
			_ = a.broker.meet(ctx, l)
		}
	}
	if n == nil || n.info["role"] == "slave" || n.dead.Load() {
		return nil
	}
	return n
}

func (a *audit) judge(ctx context.Context, addr string, r brokerapi.Receipt) brokerapi.Verdict {
	id, stream, _ := strings.Cut(r.Entry, " ")
	if owner := a.broker.router.owner(stream); owner != "" {
		addr = owner
	}
	for range maxHops {
		n := a.node(ctx, addr)
		if n == nil {
			break
		}
		if n.streams[stream] == nil {
			n.streams[stream] = n.client.Do(ctx, "XINFO", "STREAM", stream)
		}
		owner, moved := goredis.IsMovedError(n.streams[stream].Err())
		if moved {
			addr = n.sibling(owner)
			a.broker.router.learn(stream, redirect{addr: addr})
			continue
		}
		fate := n.fateOf(ctx, stream, id, r.Server != "" && n.runID() != "" && r.Server != n.runID())
		if fate == brokerapi.Vanished && (r.Transient || a.broker.cfg.AcceptDrops) { // consumers delete the stream of a key
			fate = brokerapi.Discarded
		}
		return brokerapi.Verdict{Fate: fate, Server: n.runID(), Reach: n.reach()}
	}
	return brokerapi.Verdict{}
}

// fateOf looks for an entry. replaced says that another run of a server has acknowledged it.
func (n *node) fateOf(ctx context.Context, stream, id string, replaced bool) brokerapi.Fate {
	kept, trimmed, gone := brokerapi.Present, brokerapi.Present, brokerapi.Vanished
	unverifiable, unanswered := brokerapi.Present, brokerapi.Unanswered
	if replaced {
		kept, trimmed, gone = brokerapi.Survived, brokerapi.Unproven, brokerapi.Forgotten
		unverifiable, unanswered = brokerapi.Unverifiable, brokerapi.Offline // as while it loads its data
	}
	fields, err := n.streams[stream].Slice()
	switch {
	case goredis.HasErrorPrefix(err, "no such key"), goredis.HasErrorPrefix(err, "WRONGTYPE"):
		return gone
	case forbidden(err) && replaced && n.startedEmpty():
		return gone
	case forbidden(err):
		return unverifiable
	case err != nil:
		return unanswered
	}
	s, seq := parseStream(fields), seqOf(id)
	reachesBack := s.first != 0 && s.first <= seq
	switch {
	case s.last < seq:
		return gone
	case s.last == seq, reachesBack && !replaced:
		return kept
	}
	next := s.first // the first id from ours on
	if reachesBack {
		entries, err := n.client.XRangeN(ctx, stream, id, "+", 1).Result()
		if forbidden(err) {
			return unverifiable
		} else if err != nil {
			return unanswered
		}
		next = 0
		if len(entries) > 0 {
			next = seqOf(entries[0].ID)
		}
	}
	switch removed := s.lastDeleted >= seq || !reachesBack && s.everRemoved; {
	case next == seq:
		return kept
	case !removed, replaced && n.startedEmpty():
		return gone
	}
	return trimmed
}

// reach is that of a [brokerapi.Verdict]. A snapshot or a replica can be of any age.
func (n *node) reach() time.Duration {
	if n.info["aof_enabled"] != "1" || n.promoted() {
		return 0
	}
	return 35 * time.Second // with "appendfsync no", Linux writes the file within that time
}

func forbidden(err error) bool {
	return goredis.HasErrorPrefix(err, "NOPERM") || goredis.HasErrorPrefix(err, "unknown command")
}

func (n *node) promoted() bool { return strings.Trim(n.info["master_replid2"], "0") != "" }

// startedEmpty reports whether the server is known to have nothing of a former run. A node of a cluster gets keys from others.
func (n *node) startedEmpty() bool {
	return n.info["aof_enabled"] == "0" && n.info["rdb_last_load_keys_loaded"] == "0" && n.info["loading"] == "0" &&
		!n.promoted() && n.info["cluster_enabled"] != "1"
}

// streamState has ids as [seqOf] gives them, and 0 for none.
type streamState struct {
	first, last, lastDeleted uint64
	// everRemoved is false if the stream has all entries that were ever added. Before Redis 7, that is unknown.
	everRemoved bool
}

// parseStream reads the answer to XINFO STREAM. The client's own parser refuses fields that it does not know.
func parseStream(answer []any) (s streamState) {
	fields := map[any]any{}
	for i := 0; i+1 < len(answer); i += 2 {
		fields[answer[i]] = answer[i+1]
	}
	if entry, ok := fields["first-entry"].([]any); ok && len(entry) > 0 {
		s.first = seqOf(entry[0])
	}
	s.last, s.lastDeleted = seqOf(fields["last-generated-id"]), seqOf(fields["max-deleted-entry-id"])
	s.everRemoved = fields["entries-added"] != fields["length"]
	return s
}

// isOtherServer reports whether a command was not written, because the link has reached another server.
func isOtherServer(err error) bool { return errors.Is(err, relay.ErrOtherSite) }
