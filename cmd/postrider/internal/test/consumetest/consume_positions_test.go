package consumetest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	goredis "github.com/redis/go-redis/v9"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/receive/sourcelog"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// logSource is a broker that keeps a log of plain messages with one key.
type logSource struct {
	url  string
	send func(payload string)
	// trim removes the first n messages that were sent. It is nil if the source cannot count them.
	trim func(n int)
}

// fill sends the numbers in [from, to).
func (s logSource) fill(from, to int) {
	for n := from; n < to; n++ {
		s.send(strconv.Itoa(n))
	}
}

// destination returns the broker and the topic with which a relay fills the source.
func (s logSource) destination(t *testing.T) (broker, topic string) {
	broker, query, _ := strings.Cut(s.url, "?")
	options, err := url.ParseQuery(query)
	testutil.Must(t, err)
	return broker, cmp.Or(options.Get("topic"), options.Get("stream")+".orders")
}

func jetStreamLog(t *testing.T) logSource {
	in := newInflow(t)
	return logSource{in.url + "&ack_wait=2s", func(payload string) { in.publish(t, "s", payload) }, func(n int) {
		stream, err := in.js.Stream(t.Context(), in.stream)
		testutil.Must(t, err)
		testutil.Must(t, stream.Purge(t.Context(), jetstream.WithPurgeSequence(uint64(n+1))))
	}}
}

func filteredLog(t *testing.T) logSource {
	in, n := newInflow(t), 0
	return logSource{url: fmt.Sprintf("%s&ack_wait=2s&subjects=%s.s0,%[2]s.s1", in.url, in.stream), send: func(payload string) {
		n++
		in.publish(t, fmt.Sprint("s", n%2), payload, "ce-partitionkey", "k")
		in.publish(t, "other", "unwanted")
	}}
}

func redisLog(t *testing.T) logSource {
	url, stream := testenv.Redis(t).URL(), rand.Text()
	options, err := goredis.ParseURL(url)
	testutil.Must(t, err)
	client := goredis.NewClient(options)
	t.Cleanup(func() { client.Close() })
	return logSource{url: url + "?stream=" + stream, send: func(payload string) {
		testutil.Must(t, client.XAdd(t.Context(), &goredis.XAddArgs{Stream: stream, Values: []string{"data", payload}}).Err())
	}}
}

func fakeKafkaLog(t *testing.T) logSource {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	testutil.Must(t, err)
	t.Cleanup(cluster.Close)
	return kafkaLogAt(t, cluster.ListenAddrs()[0])
}

func kafkaLog(t *testing.T) logSource {
	return kafkaLogAt(t, testenv.Kafka(t).Addr())
}

// transactionalLog has an aborted record and two markers after each message.
func transactionalLog(t *testing.T) logSource {
	s := fakeKafkaLog(t)
	broker, topic := s.destination(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.TrimPrefix(broker, "kafka://")), kgo.TransactionalID(topic))
	testutil.Must(t, err)
	t.Cleanup(client.Close)
	return logSource{url: s.url, send: func(payload string) {
		for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
			testutil.Must(t, client.BeginTransaction())
			testutil.Must(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Key: []byte("k"), Value: []byte(payload)}).FirstErr())
			testutil.Must(t, client.EndTransaction(t.Context(), end))
		}
	}}
}

func kafkaLogAt(t *testing.T, address string) logSource { return kafkaTopicAt(t, address, rand.Text()) }

// createTopic gives the topic two partitions.
func createTopic(t testing.TB, address, topic string) {
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	testutil.Must(t, err)
	defer client.Close()
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: 2, ReplicationFactor: 1}}
	_, err = create.RequestWith(t.Context(), client)
	testutil.Must(t, err)
}

func kafkaTopicAt(t *testing.T, address, topic string) logSource {
	createTopic(t, address, topic)
	client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	testutil.Must(t, err)
	t.Cleanup(client.Close)
	return logSource{fmt.Sprintf("kafka://%s?topic=%s&group=%[2]s&session_timeout=6s", address, topic), func(payload string) {
		testutil.Must(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Key: []byte("k"), Value: []byte(payload)}).FirstErr())
	}, func(n int) {
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: int64(n)}}}}
		_, err := req.RequestWith(t.Context(), client)
		testutil.Must(t, err)
	}}
}

var logSources = map[string]func(*testing.T) logSource{
	"jetstream": jetStreamLog, "filtered": filteredLog, "redis": redisLog, "kfake": fakeKafkaLog, "kafka": kafkaLog, "transactions": transactionalLog,
}

// eachLog runs a test on the named sources, and on its variations in the full tier.
func eachLog(t *testing.T, usual, variations string, test func(t *testing.T, s logSource)) {
	for name := range strings.FieldsSeq(usual + " " + variations) {
		t.Run(name, func(t *testing.T) {
			if strings.Contains(variations, name) {
				tier.Full(t)
			}
			t.Parallel()
			test(t, logSources[name](t))
		})
	}
}

// readLog runs a reader without a relay, so that the outbox shows all that it has stored.
func readLog(t *testing.T, table dbapi.Intake, s logSource, start string) (r *consume.Reader, stop func()) {
	t.Helper()
	source, err := plugins.NewSource(config.Consumer{Name: "billing", From: config.Endpoint{URL: s.url}, Start: start})
	testutil.Must(t, err)
	r = consume.New(consume.Config{
		Name: "billing", Source: source, Table: table, MaxBacklog: 100_000, MaxPayload: 1 << 20, DrainTimeout: time.Minute,
		Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- r.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		testutil.Must(t, <-done)
		closeSource(source)
	})
	t.Cleanup(stop)
	return r, stop
}

// awaitNumbers waits until the consumer's outbox holds exactly these ranges, each given as [from, to).
func awaitNumbers(t *testing.T, d clitest.Database, ranges ...int) {
	t.Helper()
	var got, want []string
	for r := range slices.Chunk(ranges, 2) {
		for n := r[0]; n < r[1]; n++ {
			want = append(want, strconv.Itoa(n))
		}
	}
	clitest.Eventually(t, func() bool {
		got = d.Texts(t, "SELECT payload FROM consume_billing ORDER BY id")
		return len(got) >= len(want)
	}, func() string { return fmt.Sprint("stored: ", got) })
	if !slices.Equal(got, want) {
		t.Fatalf("stored %v, want the ranges %v", got, ranges)
	}
}

// backUp copies tables in one transaction, and returns the statements that restore them.
func backUp(t *testing.T, d clitest.Database, tables ...string) (restore string) {
	t.Helper()
	backup := ""
	for _, table := range tables {
		backup += fmt.Sprintf("CREATE TABLE copy_%s AS SELECT * FROM %[1]s;", table)
		restore += fmt.Sprintf("DELETE FROM %s; INSERT INTO %[1]s SELECT * FROM copy_%[1]s;", table)
	}
	const begin = "PRAGMA busy_timeout = 60000; BEGIN IMMEDIATE;"
	d.Exec(t, begin+backup+"COMMIT")
	return begin + restore + "COMMIT"
}

func TestConsume_ReadsAgainWhatARestoreHasLost(t *testing.T) {
	t.Parallel()
	eachLog(t, "jetstream redis kfake", "filtered kafka", func(t *testing.T, s logSource) {
		d, n := clitest.NewFileDB(t), tier.Scale(140, 5000)
		table := openIntake(t, d)
		s.fill(0, 3)
		_, stop := readLog(t, table, s, "")
		awaitNumbers(t, d, 0, 3)
		restore := backUp(t, d, "consume_billing", "inbox", "inbox_version")
		s.fill(3, n)
		awaitNumbers(t, d, 0, n)
		const ids = "SELECT identity FROM inbox ORDER BY 1"
		claimed := d.Texts(t, ids)

		stop()
		d.Exec(t, restore)
		r, _ := readLog(t, table, s, "")
		if awaitNumbers(t, d, 0, n); !slices.Equal(d.Texts(t, ids), claimed) {
			t.Error("the messages have other ids when they are read again")
		}

		d.Exec(t, restore) // as a failover under a running reader
		s.fill(n, n+2)
		awaitNumbers(t, d, 0, n+2)
		if _, removed := r.AtSource(); removed != 0 {
			t.Errorf("%d messages are reported as removed", removed)
		}
	})
}

func TestConsume_StartsAtATimeUpgradesAndRewinds(t *testing.T) {
	t.Parallel()
	eachLog(t, "redis", "jetstream filtered kafka transactions", func(t *testing.T, s logSource) {
		d := clitest.NewFileDB(t)
		table := openIntake(t, d)
		nextTime := func() string { // timestamps have whole milliseconds
			next := time.Now().Truncate(time.Millisecond).Add(2 * time.Millisecond)
			testutil.Eventually(t, "the clock has moved", func() bool { return time.Since(next) > 2*time.Millisecond })
			return next.Format(time.RFC3339Nano)
		}
		s.fill(0, 2)
		early := nextTime()
		s.fill(2, 4)
		late := nextTime()
		s.fill(4, 6)
		_, stop := readLog(t, table, s, late)
		awaitNumbers(t, d, 4, 6)
		stop()

		d.Exec(t, "DELETE FROM inbox_version; DELETE FROM inbox") // an older version has no positions, and its inbox may be pruned
		s.fill(6, 8)
		readLog(t, table, s, "end")
		awaitNumbers(t, d, 4, 8)

		clitest.Contains(t, clitest.Must(t, d.Env(), "rewind", "--consumer", "billing", "--from", s.url, "--since", early, "--yes"), "rewound 1 partition")
		s.fill(8, 9)
		awaitNumbers(t, d, 2, 9)
	})
}

func TestRewind_SaysWhatToDoAfterARestoreWithoutAPosition(t *testing.T) {
	t.Parallel()
	eachLog(t, "jetstream", "redis kfake", func(t *testing.T, s logSource) {
		d := clitest.NewFileDB(t)
		table := openIntake(t, d)
		restore := backUp(t, d, "consume_billing", "inbox", "inbox_version")
		s.fill(0, 3)
		_, stop := readLog(t, table, s, "")
		awaitNumbers(t, d, 0, 3)
		stop()
		d.Exec(t, restore)

		rewind := []string{"rewind", "--consumer", "billing", "--from", s.url, "--since", "1970-01-01", "--yes"}
		clitest.Contains(t, clitest.Fails(t, d.Env(), rewind...), "no position", `start "postrider consume" once`, "--since 1970-01-01")

		_, stop = readLog(t, table, s, "")
		s.fill(3, 4)
		awaitNumbers(t, d, 3, 4)
		stop()
		clitest.Must(t, d.Env(), rewind...)
		readLog(t, table, s, "")
		awaitNumbers(t, d, 0, 4)
	})
}

func TestConsume_ReportsTheBrokersBacklogAndLosses(t *testing.T) {
	t.Parallel()
	eachLog(t, "kfake", "jetstream kafka", func(t *testing.T, s logSource) {
		d := clitest.NewFileDB(t)
		s.fill(0, 3)
		_, stop := readLog(t, openIntake(t, d), s, "")
		awaitNumbers(t, d, 0, 3)
		stop()
		s.fill(3, 30)
		s.trim(10)
		r := startConsumer(t, append(d.Env(), "POSTRIDER_RELAY__LEASE=4s"), "billing", s.url, "http://"+clitest.ClosedPort(t), "--timeout", "1s", "--max-backlog", "1")
		r.WaitFor(t, "at_most=7")
		testutil.Eventually(t, "status and the page have both figures", func() bool {
			_, page := clitest.Get(t, "http://"+clitest.AdminAddress(t, r)+"/api/status")
			shown := page + clitest.Must(t, d.Env(), "status", "--consumer", "billing")
			return strings.Count(shown, "up to 7") == 2 && strings.Count(shown, "in the broker: 20") == 2
		})
		_, text := clitest.Get(t, "http://"+clitest.AdminAddress(t, r)+"/metrics")
		clitest.Contains(t, text, `inbox_source_removed_total{consumer="consume:billing"} 7`, `inbox_source_backlog_messages{consumer="consume:billing"} 20`)
	})
}

func TestConsume_ReadsARecreatedStream(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d, in := clitest.NewFileDB(t), newInflow(t)
	table, s := openIntake(t, d), logSource{url: in.url, send: func(payload string) { in.publish(t, "s", payload) }}
	s.fill(0, 5)
	_, stop := readLog(t, table, s, "")
	awaitNumbers(t, d, 0, 5)
	stop()
	testutil.Must(t, in.js.DeleteStream(t.Context(), in.stream))
	_, err := in.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: in.stream, Subjects: []string{in.stream + ".>"}})
	testutil.Must(t, err)
	s.fill(0, 2)
	readLog(t, table, s, "end")
	awaitNumbers(t, d, 0, 5, 0, 2)
	if got := d.Texts(t, "SELECT version FROM inbox_version WHERE key NOT LIKE '%epoch'"); !slices.Equal(got, []string{"3"}) {
		t.Errorf("positions %v", got)
	}
}

func TestConsume_ReadsARecreatedTopicThatHasPassedItsPosition(t *testing.T) {
	t.Parallel()
	eachLog(t, "kfake", "kafka", func(t *testing.T, s logSource) {
		d := clitest.NewFileDB(t)
		table := openIntake(t, d)
		s.fill(0, 3)
		_, stop := readLog(t, table, s, "")
		awaitNumbers(t, d, 0, 3)
		stop()
		broker, topic := s.destination(t)
		address := strings.TrimPrefix(broker, "kafka://")
		client, err := kgo.NewClient(kgo.SeedBrokers(address))
		testutil.Must(t, err)
		defer client.Close()
		remove := kmsg.NewPtrDeleteTopicsRequest()
		remove.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}
		_, err = remove.RequestWith(t.Context(), client)
		testutil.Must(t, err)
		kafkaTopicAt(t, address, topic).fill(3, 10)
		readLog(t, table, s, "end")
		awaitNumbers(t, d, 0, 10)
	})
}

func TestConsume_KeepsItsStartWhileAPartitionIsUnavailable(t *testing.T) {
	t.Parallel()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	testutil.Must(t, err)
	t.Cleanup(cluster.Close)
	d, s := clitest.NewFileDB(t), kafkaLogAt(t, cluster.ListenAddrs()[0])
	table := openIntake(t, d)
	s.fill(0, 3)
	start := time.Now().Add(2 * time.Millisecond)
	var available atomic.Bool
	cluster.ControlKey(kmsg.ListOffsets.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		_, topic := s.destination(t)
		partitions := []kmsg.ListOffsetsResponseTopicPartition{{Partition: 0, ErrorCode: kerr.UnknownServerError.Code}, {Partition: 1}}
		return &kmsg.ListOffsetsResponse{Version: req.GetVersion(), Topics: []kmsg.ListOffsetsResponseTopic{{Topic: topic, Partitions: partitions}}}, nil, !available.Load()
	})
	cluster.ControlKey(kmsg.JoinGroup.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) { // it follows the first survey
		available.Store(true)
		return nil, nil, false //nolint:nilnil // the fake then handles the request itself
	})
	testutil.Eventually(t, "the clock has moved", func() bool { return time.Since(start) > 2*time.Millisecond })
	readLog(t, table, s, start.Format(time.RFC3339Nano))
	s.fill(3, 5)
	awaitNumbers(t, d, 3, 5)
}

func TestConsume_ContinuesWithoutAccessToPositions(t *testing.T) {
	t.Parallel()
	d, s := clitest.NewFileDB(t), jetStreamLog(t)
	table := openIntake(t, d)
	d.Exec(t, "DROP TABLE inbox_version")
	s.fill(0, 3)
	readLog(t, table, s, "")
	awaitNumbers(t, d, 0, 3)
}

func TestConsume_APositionCommitsWithItsMessages(t *testing.T) {
	t.Parallel()
	eachIntake(t, "postgres mariadb mongodb", func(t *testing.T, _ []string, table dbapi.Intake) {
		m := dbapi.Message{ID: "1", Again: true, Rows: []dbapi.Row{{Event: outbox.Event{ID: outbox.NewID(), Topic: "received", Headers: map[string]string{}}}}}
		for _, c := range []struct {
			from, to int64
			want     error
		}{
			{0, 1, sourcelog.ErrMoved},
			{sourcelog.Absent, 0, nil},
			{sourcelog.Absent, 5, sourcelog.ErrMoved},
			{0, 0, nil},
			{1, 1, sourcelog.ErrMoved},
			{0, 1<<61 + 1, nil},
			{1 << 61, 2, sourcelog.ErrMoved},
		} {
			_, err := table.Store(t.Context(), dbapi.Batch{Consumer: "c", Messages: []dbapi.Message{m}, Moves: []sourcelog.Move{{Name: "p", From: c.from, To: c.to}}})
			if !errors.Is(err, c.want) {
				t.Errorf("from %d to %d: %v, want %v", c.from, c.to, err, c.want)
			}
		}
		rows, err := table.Backlog(t.Context(), 10)
		testutil.Must(t, err)
		for name, want := range map[string]map[string]int64{"c": {"p": 1<<61 + 1}, "b": {}} {
			if got, err := table.Positions(t.Context(), name); err != nil || rows != 3 || !maps.Equal(got, want) {
				t.Errorf("%d rows, and %s has the positions %v, %v", rows, name, got, err)
			}
		}
	})
}

func TestConsume_PrunesItsOwnOldEntries(t *testing.T) {
	t.Parallel()
	d, s := clitest.NewFileDB(t), fakeKafkaLog(t)
	table := openIntake(t, d)
	d.Exec(t, fmt.Sprintf("INSERT INTO inbox VALUES ('consume:billing', 'old', 1), ('billing', 'other', 1), ('consume:billing', 'recent', %d)", time.Now().Add(-48*time.Hour).UnixMilli()))
	s.fill(0, 1)
	readLog(t, table, s, "")
	testutil.Eventually(t, "only the old entry is gone", func() bool {
		return slices.Equal(d.Texts(t, "SELECT identity FROM inbox WHERE length(identity) < 10 ORDER BY 1"), []string{"other", "recent"})
	})
}
