package redis

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/relay"
)

// members are the nodes that a cluster has named. They are tried when the URL's own hosts fail.
type members struct {
	others []string // the addresses that the URL lacks
	ids    []string
}

// knownMembers has the members for the hosts of each URL. It belongs to the process, because
// [Config.Connect] must find them again.
var knownMembers sync.Map

// membersAge is the time after which a broker asks for the members again.
const membersAge = time.Minute

func membersOf(hosts []string) members {
	stored, _ := knownMembers.Load(strings.Join(hosts, ","))
	known, _ := stored.(members)
	return known
}

// membersAreOld is true for one caller after each membersAge.
func (nw *network) membersAreOld() bool {
	learned := nw.membersLearned.Load()
	if learned == nil || time.Since(*learned) < membersAge {
		return false
	}
	return nw.membersLearned.CompareAndSwap(learned, new(time.Now()))
}

// takeMember is take, and asks the server for the members of its cluster.
func (nw *network) takeMember(ctx context.Context, addr string) (*link, error) {
	l, err := nw.take(ctx, addr)
	if err != nil || nw.cfg.SentinelMaster != "" {
		return l, err
	}
	if err := nw.learnMembers(ctx, l); err != nil {
		l.dead.Store(true)
		nw.links.give(l)
		nw.lost(ctx, addr)
		return nil, err
	}
	return l, nil
}

// learnMembers fails if a member's address now belongs to an unrelated server.
func (nw *network) learnMembers(ctx context.Context, l *link) error {
	a, err := nw.cfg.address()
	if err != nil {
		return nw.connectError(ctx, nil, err)
	}
	defer l.cutAfter(ctx)()
	slots, err := l.client.ClusterSlots(ctx).Result() //nolint:staticcheck // its successor needs Redis 7
	// Delivery needs no answer: single servers and proxies have none, and the user may lack the privilege.
	if ctx.Err() != nil {
		return nw.connectError(ctx, l, err)
	}
	known, found := membersOf(a.hosts), l.members(slots, a.hosts)
	related := slices.ContainsFunc(found.ids, func(id string) bool { return slices.Contains(known.ids, id) })
	forbidden := goredis.HasErrorPrefix(err, "NOPERM")
	if slices.Contains(known.others, l.addr) && !related && !forbidden {
		return relay.Unavailable(fmt.Errorf("connect to redis: %s does not answer as a node of the cluster", l.addr))
	}
	if len(found.ids) > 0 {
		knownMembers.Store(strings.Join(a.hosts, ","), found)
		nw.membersLearned.Store(new(time.Now()))
	}
	return nil
}

func (l *link) members(slots []goredis.ClusterSlot, hosts []string) (found members) {
	for _, s := range slots {
		for _, node := range s.Nodes {
			if slices.Contains(found.ids, node.ID) {
				continue
			}
			found.ids = append(found.ids, node.ID)
			if addr := l.sibling(node.Addr); !slices.Contains(hosts, addr) {
				found.others = append(found.others, addr)
			}
		}
	}
	return found
}
