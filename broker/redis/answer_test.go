package redis_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/internal/errclass"
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// TestAnswers: what a server may say to an event, and whose fault it is.
func TestAnswers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		class   string
		is      func(error) bool
		answers []string
	}{
		{"unavailable", relay.IsUnavailable, []string{
			"OOM command not allowed when used memory > 'maxmemory'.",
			"READONLY You can't write against a read only replica.",
			"NOREPLICAS Not enough good replicas to write.",
			"LOADING Redis is loading the dataset in memory",
			"MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk.",
			"MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
			"CLUSTERDOWN The cluster is down",
			"TRYAGAIN Multiple keys request during rehashing of slot",
			"BUSY Redis is busy running a script.",
			"DENIED Redis is running in protected mode",
			"UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
			"ERR max number of clients reached",
			"ERR The stream has exhausted the last possible ID, unable to add more items",
			"WRONGPASS invalid username-password pair or user is disabled.",
			"NOAUTH Authentication required.",
			"NOPERM No permissions to access a key",
			"WRONGTYPE Operation against a key holding the wrong kind of value",
		}},
		{"permanent", relay.IsPermanent, []string{
			"ERR Protocol error: invalid bulk length",
			"ERR string exceeds maximum allowed size (proto-max-bulk-len)",
			"ERR Elements are too large to be stored",
		}},
		{"of unknown cause", isUnknown, []string{
			"ERR something new",
			// The remaining error prefixes belong to commands that the broker does not send.
			"BUSYGROUP x", "BUSYKEY x", "CROSSSLOT x", "EXECABORT x", "INPROG x", "IOERR x", "NOGOODSLAVE x",
			"NOGROUP x", "NOMASTERLINK x", "NOPROTO x", "NOQUORUM x", "NOSCRIPT x", "NOTBUSY x", "UNKILLABLE x",
			"ERR unknown command 'XADD', with args beginning with: 's' '" + secret + "'",
		}},
	} {
		for _, answer := range c.answers {
			b := newBroker(t, redis.Config{URL: "redis://" + refusing(t, answer)})
			errs := b.Publish(t.Context(), []relay.Event{keyed("1", "a"), keyed("2", "a"), keyed("3", "b")})
			if !c.is(errs[0]) || !c.is(errs[2]) || !errors.Is(errs[1], relay.ErrHeld) {
				t.Errorf("%s: %v, want the first and the last %s", answer, errs, c.class)
			}
			if !isUnknown(errs[0]) && relay.HintOf(errs[0]) == "" {
				t.Errorf("%s: no hint", answer)
			}
			if strings.Contains(fmt.Sprint(errs), secret) {
				t.Errorf("%s: the error repeats what the event holds: %v", answer, errs[0])
			}
		}
	}
}

func isUnknown(err error) bool { return errclass.Of(err) == errclass.Unknown }

func keyed(id, key string) relay.Event {
	e := event(id, "s", []byte(secret))
	e.Key = key
	return e
}

// refusing is a server that answers every XADD with one error.
func refusing(t *testing.T, answer string) (addr string) {
	return answering(t, func() string { return "-" + answer })
}

// answering is a server with one replica that asks the test for the reply to each XADD.
func answering(t *testing.T, xadd func() string) (addr string) {
	return adaptertest.Serve(t, func(conn net.Conn) {
		for in := bufio.NewReader(conn); ; {
			command, err := readCommand(in)
			if err != nil {
				return
			}
			reply := "+OK"
			switch command {
			case "HELLO", "EVAL": // as before Redis 6, and without scripts
				reply = "-ERR unknown command"
			case "XADD":
				reply = xadd()
			case "WAIT":
				reply = ":1"
			}
			if _, err := io.WriteString(conn, reply+"\r\n"); err != nil {
				return
			}
		}
	})
}

// readCommand reads an array of strings and returns the first.
func readCommand(in *bufio.Reader) (name string, err error) {
	size := func(kind string) int {
		line, lineErr := in.ReadString('\n')
		if lineErr != nil {
			err = lineErr
			return 0
		}
		n, _ := strconv.Atoi(strings.TrimSpace(strings.TrimPrefix(line, kind)))
		return n
	}
	for i := range size("*") {
		text := make([]byte, size("$")+2)
		if _, readErr := io.ReadFull(in, text); readErr != nil {
			return "", readErr
		}
		if i == 0 {
			name = strings.ToUpper(string(text[:len(text)-2]))
		}
	}
	return name, err
}

// TestAnswers_OfARealServer: the same classes where they are easily had.
func TestAnswers_OfARealServer(t *testing.T) {
	t.Parallel()
	server := testenv.StartRedis(t, testenv.RedisConfig{})
	replica := server.Replica(t)
	b := newBroker(t, redis.Config{URL: server.URL()})
	server.Do(t, "SET", "text", "x")
	errs := b.Publish(t.Context(), []relay.Event{event("1", "text", nil), event("2", "stream", nil)})
	if !relay.IsUnavailable(errs[0]) || relay.HintOf(errs[0]) == "" || errs[1] != nil {
		t.Errorf("a stream of another type, and its neighbour: %v", errs)
	}
	server.Do(t, "CONFIG", "SET", "min-replicas-to-write", "3")
	if err := publishOne(t, b, event("3", "stream", nil)); !relay.IsUnavailable(err) {
		t.Errorf("too few replicas: %v", err)
	}
	server.Do(t, "CONFIG", "SET", "min-replicas-to-write", "0")

	only := newBroker(t, redis.Config{URL: replica.URL()})
	if err := publishOne(t, only, event("4", "stream", nil)); !relay.IsUnavailable(err) {
		t.Errorf("replica: %v", err)
	}
	untried := testenv.Proxy(t, replica.Addr()) // the process has left the replica's own address
	both := newBroker(t, redis.Config{URL: "redis://" + untried.Addr() + "," + server.Addr()})
	if err := publishOne(t, both, event("5", "stream", nil)); !relay.IsUnavailable(err) {
		t.Errorf("replica named first: %v", err)
	}
	if err := publishOne(t, both, event("5", "stream", nil)); err != nil {
		t.Errorf("second call with the master named too: %v", err)
	}
}
