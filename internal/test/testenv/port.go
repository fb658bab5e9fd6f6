package testenv

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
)

// Ports are drawn below the range that systems hand out for outgoing
// connections (32768 and up on Linux): a killed server must find its port free
// when it starts again, whatever else connected somewhere meanwhile.
const (
	lowestPort  = 15000
	highestPort = 30000
)

// taken are listeners on ports that were handed out. Seconds may pass before a
// server listens on its port, or listens again after a crash, and meanwhile another
// test binary must not draw it. So the port is also held on a second address of
// the loopback, which every drawer tries first, for as long as this binary lives.
var taken struct {
	sync.Mutex
	listeners []net.Listener
}

// freePort returns a port of the loopback on which nobody listens.
func freePort() (int, error) {
	for range 200 {
		port := lowestPort + rand.IntN(highestPort-lowestPort)
		hold, err := net.Listen("tcp4", net.JoinHostPort("127.0.0.2", strconv.Itoa(port)))
		if err != nil && !errors.Is(err, syscall.EADDRNOTAVAIL) { // not every system has the address
			continue
		}
		l, err := net.Listen("tcp4", loopback(port))
		if err == nil {
			err = l.Close()
		}
		if err != nil {
			if hold != nil {
				_ = hold.Close()
			}
			continue
		}
		if hold != nil {
			taken.Lock()
			taken.listeners = append(taken.listeners, hold)
			taken.Unlock()
		}
		return port, nil
	}
	return 0, fmt.Errorf("no free port between %d and %d", lowestPort, highestPort)
}

// UnusedAddr returns a loopback address on which nothing listens. No other test gets its port.
func UnusedAddr(t testing.TB) string {
	t.Helper()
	port, err := freePort()
	if err != nil {
		t.Fatal(err)
	}
	return loopback(port)
}

// freePorts returns n different free ports.
func freePorts(n int) ([]int, error) {
	var ports []int
	for len(ports) < n {
		port, err := freePort()
		if err != nil {
			return nil, err
		}
		if !slices.Contains(ports, port) {
			ports = append(ports, port)
		}
	}
	return ports, nil
}

func loopback(port int) string {
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
}
