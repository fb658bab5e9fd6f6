// Package failover has the rule by which every client moves between the nodes of a cluster: after
// a few seconds of outage, leave the node and begin with another, whatever the error was. A node
// that is cut off from the others may accept logins and answer pings, so no list of errors would do.
//
// An [Outage] says when to leave, and [Each] where to go. The hosts that were left are remembered for
// the whole process, because consumers and commands make each connection from a plain configuration.
// That memory only orders the hosts, and never excludes one.
package failover

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"
)

const (
	// longestShare is above the 3 seconds after which RabbitMQ refuses a login.
	longestShare = 4 * time.Second
	// secondChance is how long after its failure a host gets more than its share.
	secondChance = time.Minute
	// maxHosts is the number at which the memory begins anew.
	maxHosts = 1000
)

var memory = struct {
	sync.Mutex
	left  map[string]time.Time
	names map[string]string // by address
}{left: map[string]time.Time{}, names: map[string]string{}}

// Resolved records an address of a host, so that a caller who has only the socket can [Leave] it.
func Resolved(host, address string) {
	memory.Lock()
	defer memory.Unlock()
	if len(memory.names) >= maxHosts {
		clear(memory.names)
	}
	memory.names[address] = host
}

// Leave puts a host behind all others.
func Leave(host string) {
	memory.Lock()
	defer memory.Unlock()
	if len(memory.left) >= maxHosts {
		clear(memory.left)
	}
	memory.left[host] = time.Now()
	memory.left[cmp.Or(memory.names[host], host)] = time.Now()
}

// LeftWithin reports whether a host was left during the last d.
func LeftWithin(host string, d time.Duration) bool {
	memory.Lock()
	defer memory.Unlock()
	return time.Since(memory.left[host]) < d
}

func ordered(hosts []string) []string {
	memory.Lock()
	defer memory.Unlock()
	return slices.SortedStableFunc(slices.Values(hosts), func(a, b string) int {
		return memory.left[a].Compare(memory.left[b])
	})
}

// Each yields the hosts to connect to, with those that were left last at the end. End the loop at the
// host that answers, because going on leaves it. It stops early if ctx ends.
//
// Each host comes with its share of the deadline, so that a silent host cannot hide the others. A host
// that has just failed gets all the remaining time, in case it is only slow.
func Each(ctx context.Context, hosts []string) iter.Seq2[context.Context, string] {
	return func(yield func(context.Context, string) bool) {
		for i, host := range ordered(hosts) {
			attempt, cancel := ctx, func() {}
			if remaining := len(hosts) - i; remaining > 1 && !LeftWithin(host, secondChance) {
				attempt, cancel = context.WithTimeout(ctx, Share(ctx, remaining))
			}
			failed := yield(attempt, host)
			cancel()
			if !failed || errors.Is(ctx.Err(), context.Canceled) {
				return
			}
			Leave(host)
			if ctx.Err() != nil {
				return
			}
		}
	}
}

// Share returns the time that one of several hosts may take to accept a connection. It is positive.
func Share(ctx context.Context, hosts int) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return longestShare
	}
	share := time.Until(deadline) / time.Duration(hosts)
	return min(max(share, time.Millisecond), longestShare)
}
