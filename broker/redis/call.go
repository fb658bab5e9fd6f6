package redis

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/relay"
)

// call is the state of one Publish. It belongs to the goroutine that runs it.
type call struct {
	events []relay.Event
	errs   []error
	chains keychain.Chains
	// turn are the events that wait for no other: the first undecided of each key.
	turn []int32
	// sentOn are the events that a cluster has sent to another node.
	sentOn map[int32]redirect
	// home is the master, or the node that knows where a cluster's streams are.
	home string
}

// batch is what one node gets in a turn. errs are its answers, in the order of
// events.
type batch struct {
	addr   string
	events []int32
	errs   []error
}

// takeTurn sends the events whose turn it is and makes the next turn.
func (b *Broker) takeTurn(ctx context.Context, c *call) {
	batches := b.split(c)
	if len(batches) == 1 {
		b.exchange(ctx, c, batches[0])
	} else {
		var nodes sync.WaitGroup
		for _, to := range batches {
			nodes.Go(func() { b.exchange(ctx, c, to) })
		}
		nodes.Wait()
	}
	c.turn = c.turn[:0]
	for _, from := range batches {
		for n, i := range from.events {
			err := from.errs[n]
			if to, ok := errors.AsType[redirect](err); ok {
				if err = b.redirect(c, i, to); err == nil {
					c.turn = append(c.turn, i)
					continue
				}
			}
			if err != nil {
				c.chains.Fail(c.errs, i, err)
			} else if next := c.chains.Next(i); next >= 0 {
				c.turn = append(c.turn, next)
			}
		}
	}
}

// split makes one batch for each node that is written to.
func (b *Broker) split(c *call) []*batch {
	if !b.router.clustered() {
		return []*batch{{addr: c.home, events: slices.Clone(c.turn)}}
	}
	var batches []*batch
	byAddr := make(map[string]*batch)
	for _, i := range c.turn {
		addr := cmp.Or(c.sentOn[i].addr, b.router.owner(c.events[i].Destination), c.home)
		to := byAddr[addr]
		if to == nil {
			to = &batch{addr: addr}
			byAddr[addr] = to
			batches = append(batches, to)
		}
		to.events = append(to.events, i)
	}
	return batches
}
