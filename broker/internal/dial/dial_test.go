package dial

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/relay"
)

func TestError(t *testing.T) {
	t.Parallel()
	if err := Error("x", io.EOF, "hint"); !strings.Contains(err.Error(), "connect to x: EOF") || !relay.IsUnavailable(err) || relay.HintOf(err) != "hint" {
		t.Errorf("%v (hint %q), want unavailable with the hint", err, relay.HintOf(err))
	}
	if err := Error("x", context.Canceled, ""); relay.IsUnavailable(err) {
		t.Errorf("%v is unavailable", err)
	}
}

func TestConn_EndsOnlyStalledWrites(t *testing.T) {
	t.Parallel()
	for _, once := range []bool{true, false} {
		for delay, want := range map[time.Duration]error{grace / 2: nil, 3 * grace: io.ErrClosedPipe} {
			synctest.Test(t, func(t *testing.T) {
				client, server := net.Pipe()
				c, result := &Conn{Conn: client}, make(chan error, 1)
				go func() { _, err := c.Write([]byte{1}); result <- err }()
				synctest.Wait()
				if once {
					c.CloseIfStalled()
				} else {
					ctx, cancel := context.WithCancel(t.Context())
					defer c.OnStall(ctx, func() { _ = c.Close() })()
					cancel()
				}
				time.Sleep(delay)
				_, _ = server.Read(make([]byte, 1))
				if err := <-result; !errors.Is(err, want) {
					t.Errorf("once %v, read after %s: %v, want %v", once, delay, err, want)
				}
			})
		}
	}
}
