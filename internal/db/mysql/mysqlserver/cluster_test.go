package mysqlserver

import (
	"context"
	"database/sql/driver"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// countedConn is a connection to the node with this index.
type countedConn struct {
	driver.Conn
	index int
	open  []int
}

func (c countedConn) Close() error {
	c.open[c.index]--
	return nil
}

func TestSearch_StaysOnOneNodeWhileItServes(t *testing.T) {
	random, turn := rand.New(rand.NewPCG(1, 2)), 0
	for name, pick := range map[string]func(open []int) int{
		"in turn":            func([]int) int { turn++; return turn % 3 },
		"at random":          func([]int) int { return random.IntN(3) },
		"fewest connections": func(open []int) int { return slices.Index(open, slices.Min(open)) },
	} {
		t.Run(name, func(t *testing.T) {
			var h home
			open, cutOff := make([]int, 3), -1
			connect := func() countedConn {
				conn, err := h.search(t.Context(), time.Minute, func(context.Context) (visit, error) {
					i := pick(open)
					open[i]++
					return visit{countedConn{index: i, open: open}, node{"cluster", fmt.Sprint(i), i != cutOff}}, nil
				})
				if err != nil {
					t.Fatal(err)
				}
				return conn.(countedConn)
			}
			for range 3 {
				first := connect()
				if first.index == cutOff {
					t.Fatal("connected to the node that cannot serve")
				}
				open[first.index] += 10 // the pools
				for range 10 * maxDials {
					next := connect()
					if next.index != first.index {
						t.Fatalf("connected to node %d beside node %d", next.index, first.index)
					}
					_ = next.Close()
				}
				open[first.index] -= 10
				_ = first.Close()
				cutOff = first.index
			}
			if !slices.Equal(open, []int{0, 0, 0}) {
				t.Errorf("connections left open: %v", open)
			}
		})
	}
}
