package redis_test

import (
	"context"
	"crypto/rand"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"time"

	broker "github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/redis"
	"github.com/postrider/postrider/internal/receive/outage"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// stream is a stream whose entries hold one letter each.
type stream struct {
	t      *testing.T
	server *testenv.RedisServer
	name   string
}

func newStream(t *testing.T, server *testenv.RedisServer, letters string) stream {
	s := stream{t, server, rand.Text()}
	s.add(letters)
	return s
}

func (s stream) add(letters string) {
	for _, letter := range letters {
		s.do("XADD STREAM * data " + string(letter))
	}
}

func (s stream) do(command string) {
	var args []any
	for word := range strings.FieldsSeq(command) {
		if word == "STREAM" {
			word = s.name
		}
		args = append(args, strings.Trim(word, `"`))
	}
	s.server.Do(s.t, args...)
}

func (s stream) open() *redis.Client { return open(s.t, broker.Config{URL: s.server.URL()}, s.name) }

// expect receives the letters, and tries again after errors as a consumer does.
func expect(t *testing.T, c *redis.Client, want string) (all []consumer.Delivery) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var previous error
	testutil.Eventually(t, "the entries "+want, func() bool {
		deliveries, err := c.Receive(ctx, len(want)-len(all))
		if ctx.Err() != nil {
			t.Fatalf("%d entries of %q: %v, after %v", len(all), want, err, previous)
		}
		all, previous = append(all, deliveries...), err
		return len(all) == len(want)
	})
	for i, d := range all {
		if string(d.Payload) != want[i:i+1] {
			t.Fatalf("entry %d of %q is %q", i, want, d.Payload)
		}
	}
	return all
}

func ack(t *testing.T, deliveries []consumer.Delivery) {
	t.Helper()
	for _, d := range deliveries {
		testutil.Must(t, d.Receipt.Ack(t.Context()))
	}
}

func refused(t *testing.T, c *redis.Client, cause string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	deliveries, err := c.Receive(ctx, 10)
	if err == nil || !strings.Contains(err.Error(), cause) {
		t.Fatalf("%d entries and error %v, want %q", len(deliveries), err, cause)
	}
	return err.Error()
}

func TestReceive_StopsAtALossUntilItsRemedyIsRun(t *testing.T) {
	for _, c := range []struct{ name, damage, cause, rest string }{
		{"unread entries trimmed", "XTRIM STREAM MAXLEN 1", "2 entries were trimmed", "ef"},
		{"all entries trimmed", "XTRIM STREAM MAXLEN 0", "3 entries were trimmed", "f"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newStream(t, testenv.Redis(t), "abcde")
			client := s.open()
			ack(t, expect(t, client, "ab"))
			s.do(c.damage)
			refused(t, client, c.cause)
			s.add("f")
			s.do(remedy.FindStringSubmatch(refused(t, client, c.cause))[1])
			expect(t, client, c.rest)
		})
	}
}

func TestReceive_CreatesALostGroupAgainAndReportsIt(t *testing.T) {
	for damage, want := range map[string]string{"DEL STREAM": "f", "XGROUP DESTROY STREAM billing": "abcdef"} {
		t.Run(damage, func(t *testing.T) {
			s := newStream(t, testenv.Redis(t), "abcde")
			client := s.open()
			ack(t, expect(t, client, "ab"))
			s.do(damage)
			s.add("f")
			var log strings.Builder
			tracker := &outage.Tracker{Log: slog.New(slog.NewTextHandler(&log, nil))}
			ctx, stop := tracker.Await(t.Context())
			defer stop()
			deliveries, err := client.Receive(ctx, 10)
			testutil.Must(t, err)
			got := ""
			for _, d := range deliveries {
				got += string(d.Payload)
			}
			if got != want || !strings.Contains(log.String(), "ERROR") || !strings.Contains(log.String(), "events may be lost") {
				t.Errorf("got %q, want %q and an error in the log: %s", got, want, &log)
			}
		})
	}
}

var remedy = regexp.MustCompile(`run (X.*); to get`)

func TestReceive_StopsAtTrimmedPendingEntries(t *testing.T) {
	s := newStream(t, testenv.Redis(t), "abcd")
	first, second := s.open(), s.open()
	expect(t, first, "abc")
	testutil.Must(t, first.Close(t.Context()))
	s.do("XTRIM STREAM MAXLEN 2")
	s.do(remedy.FindStringSubmatch(refused(t, second, "before they were acknowledged"))[1])
	expect(t, second, "cd")
}

func TestReceive_AcceptsHarmlessTrimming(t *testing.T) {
	s := newStream(t, testenv.Redis(t), "abcde")
	s.do("XTRIM STREAM MAXLEN 4") // before the group exists
	c := s.open()
	ack(t, expect(t, c, "bc")[:1])
	s.do("XTRIM STREAM MAXLEN 2") // one entry is acknowledged, and the client holds the other
	expect(t, c, "de")
	s.do("XTRIM STREAM MAXLEN 0")
	s.add("f")
	expect(t, c, "f")
}

func TestReceive_AfterLosingTheLeaseReturnsTheSuccessorsEntriesFirst(t *testing.T) {
	t.Parallel()
	s := newStream(t, testenv.Redis(t), "abcd")
	stalled, successor := s.open(), s.open()
	expect(t, stalled, "a")
	expect(t, successor, "abc")
	expect(t, stalled, "bcd")
}

func TestReceive_ReturnsEntriesOfLostRepliesAndAcknowledgements(t *testing.T) {
	s := newStream(t, testenv.Redis(t), "abc")
	proxy := testenv.Proxy(t, s.server.Addr())
	c := open(t, broker.Config{URL: proxy.URL(t, s.server.URL())}, s.name)
	held := expect(t, c, "a")
	s.do("XREADGROUP GROUP billing postrider COUNT 1 STREAMS STREAM >")
	proxy.Refuse()
	if held[0].Receipt.Ack(t.Context()) == nil {
		t.Error("acknowledged without a connection")
	}
	proxy.Resume()
	expect(t, c, "abc")
}

func TestReceive_RefusesAnotherProgramAndInheritsItsEntries(t *testing.T) {
	t.Parallel()
	s := newStream(t, testenv.Redis(t), "abc")
	s.do("XGROUP CREATE STREAM billing 0")
	s.do("XREADGROUP GROUP billing worker COUNT 2 STREAMS STREAM >")
	c, err := redis.New(redis.Config{Connect: broker.Config{URL: s.server.URL()}.Connect, Stream: s.name, Group: "billing", Lease: time.Hour})
	testutil.Must(t, err)
	defer c.Close(t.Context())
	refused(t, c, `reads the group as "worker"`)
	expect(t, s.open(), "abc")
}

func TestReceive_SurvivesAServerCrashWithTLSAndALogin(t *testing.T) {
	t.Parallel()
	s := newStream(t, testenv.StartRedis(t, testenv.RedisConfig{TLS: true, User: "app", Password: "secret", AppendOnly: true}), "abc")
	c := open(t, broker.Config{URL: s.server.URL(), TLS: broker.TLS{CAFile: s.server.CAFile()}}, s.name)
	ack(t, expect(t, c, "a"))
	s.server.Kill()
	s.server.Start()
	s.do("XTRIM STREAM MAXLEN 2") // no loss, if the server has kept the count of read entries
	expect(t, c, "bc")
}

func TestReceive_NamesSufficientPrivileges(t *testing.T) {
	t.Parallel()
	s := newStream(t, testenv.StartRedis(t, testenv.RedisConfig{}), "a")
	s.do("ACL SETUSER app on >secret ~" + s.name)
	c := open(t, broker.Config{URL: "redis://app:secret@" + s.server.Addr()}, s.name)
	_, privileges, _ := strings.Cut(refused(t, c, "NOPERM"), "on the stream: ")
	s.do("ACL SETUSER app " + strings.TrimSuffix(privileges, ")"))
	held := expect(t, c, "a")
	testutil.Must(t, c.Extend(t.Context(), []consumer.Receipt{held[0].Receipt}))
	ack(t, held)
}

func TestReceive_FollowsTheMaster(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	master := testenv.StartRedis(t, testenv.RedisConfig{})
	listed, watched := newStream(t, master, "a"), newStream(t, master, "a")
	replica := master.Replica(t)
	sentinel := master.Sentinel(t)
	clients := map[stream]*redis.Client{
		listed:  open(t, broker.Config{URL: replica.URL() + "," + master.Addr()}, listed.name),
		watched: open(t, broker.Config{URL: sentinel.URL(), SentinelMaster: testenv.SentinelMaster}, watched.name),
	}
	for _, c := range clients {
		expect(t, c, "a")
	}
	master.Do(t, "SET", "marker", 1)
	testutil.Eventually(t, "the replica has the groups", func() bool { return replica.Do(t, "EXISTS", "marker") == int64(1) })
	sentinel.Failover(t, replica)
	master.Kill()
	for s, c := range clients {
		s.server = replica
		s.add("b")
		expect(t, c, "b")
	}
}

func TestReceive_FindsTheStreamInACluster(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, node := range testenv.StartRedisCluster(t) {
		server := broker.Config{URL: node.URL()}
		owner, err := server.Connect(t.Context(), "orders")
		testutil.Must(t, err)
		testutil.Must(t, owner.Do(t.Context(), "XADD", "orders", "*", "data", "a").Err())
		testutil.Must(t, owner.Close())
		c := open(t, server, "orders")
		ack(t, expect(t, c, "a"))
		testutil.Must(t, c.Close(t.Context()))
	}
}

func TestNew_ReportsEveryMistake(t *testing.T) {
	_, err := redis.New(redis.Config{Lease: time.Millisecond})
	for _, field := range []string{"connect:", "stream:", "group:", "lease:"} {
		if err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("no %q in %v", field, err)
		}
	}
}

func TestReceive_LogsWhatItCreates(t *testing.T) {
	for letters, want := range map[string]string{"": `WARN msg="stream and group created"`, "a": `INFO msg="group created"`} {
		var log testutil.Buffer
		ctx, stop := (&outage.Tracker{Log: log.Logger()}).Await(t.Context())
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		_, err := newStream(t, testenv.Redis(t), letters).open().Receive(outage.OnAnswer(ctx, cancel), 1)
		stop()
		if !strings.Contains(log.String(), want) {
			t.Errorf("%v, and the log has %q, want %q", err, log.String(), want)
		}
	}
}
