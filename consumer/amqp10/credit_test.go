package amqp10_test

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"io"
	"net"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/internal/protocol/amqp10conn"
	"github.com/postrider/postrider/internal/test/testutil"
)

// On a busy machine, a request can overtake the credit for its reply several times in a row.
func TestCreateQueue_IsRepeatedUntilItsReplyHasCredit(t *testing.T) {
	t.Parallel()
	var toDrop atomic.Int32
	toDrop.Store(4)
	conn, err := amqp10conn.Dial(t.Context(), amqp10conn.Settings{URL: withoutCredit(t, rabbitMQ(t), &toDrop), Timeout: patience})
	testutil.Must(t, err)
	defer conn.Close()
	testutil.Must(t, conn.CreateQueue("q-"+rand.Text(), map[string]any{"x-queue-type": "classic"}))
	if left := toDrop.Load(); left > 0 {
		t.Errorf("the request succeeded with %d grants of credit still to drop", left)
	}
}

// withoutCredit returns the URL of a proxy for one connection, which drops the client's first flow frames.
func withoutCredit(t *testing.T, serverURL string, toDrop *atomic.Int32) string {
	t.Helper()
	u, err := url.Parse(serverURL)
	testutil.Must(t, err)
	server, err := net.Dial("tcp", u.Host)
	testutil.Must(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	t.Cleanup(func() { _, _ = listener.Close(), server.Close() })
	go func() {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		defer func() { _ = client.Close() }()
		go func() { _, _ = io.Copy(client, server) }()
		frames := bufio.NewScanner(client)
		for frames.Split(splitFrames); frames.Scan(); {
			isFlow := bytes.HasPrefix(frames.Bytes()[frameHeader:], []byte{0x00, 0x53, 0x13})
			if !isFlow || toDrop.Add(-1) < 0 {
				_, _ = server.Write(frames.Bytes())
			}
		}
	}()
	u.Host = listener.Addr().String()
	return u.String()
}

// frameHeader is the length of a frame's header, and of the protocol headers that begin with "AMQP".
const frameHeader = 8

func splitFrames(data []byte, _ bool) (int, []byte, error) {
	size := frameHeader
	if len(data) >= frameHeader && !bytes.HasPrefix(data, []byte("AMQP")) {
		size = int(binary.BigEndian.Uint32(data))
	}
	if len(data) < size {
		return 0, nil, nil
	}
	return size, data[:size], nil
}
