package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/relay"
)

// Check implements [relay.Checker]. It looks at the master, in a cluster at all
// masters.
func (b *Broker) Check(ctx context.Context) ([]relay.Finding, error) {
	l, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer b.links.give(l)
	defer l.cutAfter(ctx)()
	nodes := []*link{l}
	info, err := b.info(ctx, l)
	if err != nil {
		return nil, err
	}
	if info["cluster_enabled"] == "1" {
		others, err := b.otherMasters(ctx, l)
		if err != nil {
			return nil, err
		}
		for _, addr := range others {
			node, err := b.take(ctx, addr)
			if err != nil {
				return nil, err
			}
			defer b.links.give(node)
			defer node.cutAfter(ctx)()
			nodes = append(nodes, node)
		}
	}
	found, err := b.checkSentinels(ctx)
	if err != nil {
		return nil, err
	}
	for _, node := range nodes {
		info, err := b.info(ctx, node)
		if err != nil {
			return nil, err
		}
		found = append(found, b.judge(node.addr, info)...)
	}
	if b.cfg.MaxLen > 0 {
		found = append(found, relay.Finding{
			Problem: fmt.Sprintf("max_len is set: streams lose their oldest events beyond about %d, read or not", b.cfg.MaxLen),
			Hint:    "trim streams behind their slowest reader instead (XTRIM MINID)",
		})
	}
	return found, nil
}

// CheckDestination implements [relay.DestinationChecker]. It sends a command with an
// id that no entry may have: whoever may write to the stream is refused for that.
func (b *Broker) CheckDestination(ctx context.Context, stream string) ([]relay.Finding, error) {
	l, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { b.links.give(l) }()
	for range maxHops {
		stop := l.cutAfter(ctx)
		err = l.client.Do(ctx, "XADD", stream, "0-0", "id", "").Err()
		if err != nil && strings.Contains(err.Error(), "must be greater than 0-0") {
			err = l.client.XLen(ctx, stream).Err() // is it a stream?
		}
		stop()
		addr, moved := goredis.IsMovedError(err)
		if !moved {
			break
		}
		owner, err := b.take(ctx, l.sibling(addr))
		if err != nil {
			return nil, err
		}
		b.links.give(l)
		l = owner
	}
	answer, ok := errors.AsType[goredis.Error](err)
	if err != nil && !ok {
		return nil, b.connectError(ctx, l, err)
	}
	code := ""
	if ok {
		code, _, _ = strings.Cut(answer.Error(), " ")
	}
	if hint := refusals[code]; hint != "" && !strings.Contains(answer.Error(), "'xlen'") {
		return []relay.Finding{{Problem: fmt.Sprintf("stream %q: %s", stream, reason(answer)), Hint: hint}}, nil
	}
	return nil, nil
}

func (b *Broker) otherMasters(ctx context.Context, l *link) ([]string, error) {
	slots, err := l.client.ClusterSlots(ctx).Result() //nolint:staticcheck // its successor needs Redis 7
	if err != nil {
		return nil, b.connectError(ctx, l, err)
	}
	seen := map[string]bool{l.addr: true}
	var addrs []string
	for _, s := range slots {
		if len(s.Nodes) == 0 {
			continue
		}
		if addr := l.sibling(s.Nodes[0].Addr); !seen[addr] {
			seen[addr] = true
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}

// info is what a server says about itself: INFO, and of CONFIG, which hosted
// servers often refuse, the settings that INFO leaves out.
func (b *Broker) info(ctx context.Context, l *link) (map[string]string, error) {
	text, err := l.client.Info(ctx).Result()
	if err != nil {
		return nil, b.connectError(ctx, l, err)
	}
	info := parseInfo(text)
	for _, name := range []string{"appendfsync", "proto-max-bulk-len"} {
		config, err := l.client.ConfigGet(ctx, name).Result()
		if err != nil && !isAnswer(err) {
			return nil, b.connectError(ctx, l, err)
		}
		info[name] = config[name]
	}
	return info, nil
}

func parseInfo(text string) map[string]string {
	info := make(map[string]string)
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			info[name] = value
		}
	}
	return info
}

// eviction reports whether a server removes streams to make room. The policies volatile-* spare them.
func eviction(addr string, info map[string]string) (_ relay.Finding, evicts bool) {
	policy := info["maxmemory_policy"]
	return relay.Finding{
		Problem: fmt.Sprintf("redis %s has maxmemory-policy %s: when it is full it removes whole streams, read or not", addr, policy),
		Hint:    "set maxmemory-policy noeviction, so that a full server makes the relay wait",
	}, info["maxmemory"] != "0" && strings.HasPrefix(policy, "allkeys-")
}

// checkName returns the server that gets an event, as far as that is known.
func (r *router) checkName(e *relay.Event) string {
	if r.clustered() {
		return cmp.Or(r.owner(e.Destination), r.home())
	}
	return r.home()
}

func (b *Broker) checkEviction(ctx context.Context, e *relay.Event) (rule dropguard.Rule, err error) {
	addr := b.router.checkName(e)
	if addr == "" {
		return nil, errors.New("no server is known")
	}
	l, err := b.take(ctx, addr)
	if err != nil {
		return nil, err
	}
	defer b.links.give(l)
	defer l.cutAfter(ctx)()
	text, err := l.client.Info(ctx, "memory").Result()
	if f, evicts := eviction(addr, parseInfo(text)); evicts {
		rule = dropguard.All(f)
	}
	if goredis.HasErrorPrefix(err, "NOPERM") {
		err = nil
	}
	return rule, err
}

// judge says where the accept of a server is weaker than it looks.
func (b *Broker) judge(addr string, info map[string]string) []relay.Finding {
	var found []relay.Finding
	add := func(hint, format string, args ...any) {
		found = append(found, relay.Finding{Problem: fmt.Sprintf("redis %s ", addr) + fmt.Sprintf(format, args...), Hint: hint})
	}
	if info["role"] == "slave" {
		add("name the master in the broker's URL, all servers, or sentinel_master", "is a replica and takes no events")
	}
	switch {
	case info["aof_enabled"] == "0":
		add("set appendonly yes and appendfsync always", "keeps accepted events in memory only, but for snapshots: a crash loses them")
	case info["appendfsync"] != "" && info["appendfsync"] != "always":
		add("set appendfsync always, or wait_replicas: 1 with a replica elsewhere",
			"has appendfsync %s: a power failure loses the events that it accepted last", info["appendfsync"])
	}
	if f, evicts := eviction(addr, info); evicts && !b.cfg.AcceptDrops {
		found = append(found, f)
	}
	if limit, err := strconv.Atoi(info["proto-max-bulk-len"]); err == nil && limit < b.cfg.MaxEventBytes {
		add(fmt.Sprintf("set max_event_bytes: %d", limit),
			"closes the connection of who sends a value above proto-max-bulk-len (%d): an event between that and max_event_bytes would never leave", limit)
	}
	replicas, _ := strconv.Atoi(info["connected_slaves"])
	switch {
	case replicas < b.cfg.WaitReplicas:
		add("start its replicas, or lower wait_replicas", "has %d replicas, and wait_replicas is %d: no event counts as delivered", replicas, b.cfg.WaitReplicas)
	case replicas > 0 && b.cfg.WaitReplicas == 0:
		add(safeWait(replicas), "answers before its replicas have an event: a failover loses the events that it accepted last")
	case replicas > b.cfg.WaitReplicas:
		add(safeWait(replicas), "has %d replicas, and wait_replicas is %d: a failover can promote a replica that lacks the last events", replicas, b.cfg.WaitReplicas)
	}
	return found
}

// safeWait recommends waiting for all replicas, because a failover can promote any of them.
func safeWait(replicas int) string {
	return fmt.Sprintf("set wait_replicas: %d, so that every replica has each delivered event; delivery then waits while a replica is down", replicas)
}
