package consumetest

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/receive/sourcelog"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// rewindAll returns the exit code and all output.
func rewindAll(t *testing.T, d clitest.Database, s logSource) (int, string) {
	var out testutil.Buffer
	code := clitest.Run(t.Context(), []string{"rewind", "--consumer", "billing", "--from", s.url, "--since", "1h", "--yes"}, nil, &out, &out, d.Env())
	return code, out.String()
}

// storeLog has a reader store the numbers below end, of which those below delivered then leave the outbox.
func storeLog(t *testing.T, d clitest.Database, table dbapi.Intake, s logSource, delivered, end int) {
	s.fill(0, delivered)
	_, stop := readLog(t, table, s, "")
	awaitNumbers(t, d, 0, delivered)
	d.Exec(t, "PRAGMA busy_timeout = 60000; DELETE FROM consume_billing")
	s.fill(delivered, end)
	awaitNumbers(t, d, delivered, end)
	stop()
}

func TestRewind_WaitingEventsFollowTheRewoundOnes(t *testing.T) {
	t.Parallel()
	eachLog(t, "jetstream redis kfake", "filtered transactions kafka", func(t *testing.T, s logSource) {
		d := clitest.NewFileDB(t)
		table := openIntake(t, d)
		storeLog(t, d, table, s, 3, 6)
		if code, said := rewindAll(t, d, s); code != clitest.ExitFine || !strings.Contains(said, "3 waiting events") || strings.Contains(said, "warning") {
			t.Errorf("exit code %d: %s", code, said)
		}
		s.fill(6, 8)
		readLog(t, table, s, "")
		awaitNumbers(t, d, 0, 8)
		if left := d.Texts(t, "SELECT payload FROM consume_billing_dead"); len(left) > 0 {
			t.Errorf("the dead letters %v are left", left)
		}
	})
}

// A key moves to a lower partition, as it can when partitions are added.
func TestRewind_MergesPartitionsByTime(t *testing.T) {
	t.Parallel()
	d, s := clitest.NewFileDB(t), fakeKafkaLog(t)
	broker, topic := s.destination(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.TrimPrefix(broker, "kafka://")), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	testutil.Must(t, err)
	defer client.Close()
	began := time.Now().Add(-time.Minute)
	s.send = func(payload string) {
		n, _ := strconv.Atoi(payload)
		r := &kgo.Record{Topic: topic, Partition: int32(1 - n/3), Key: []byte("k"), Value: []byte(payload), Timestamp: began.Add(time.Duration(n) * time.Second)}
		testutil.Must(t, client.ProduceSync(t.Context(), r).FirstErr())
	}
	table := openIntake(t, d)
	storeLog(t, d, table, s, 3, 6)
	_, said := rewindAll(t, d, s)
	clitest.Contains(t, said, "rewound 2 partitions")
	readLog(t, table, s, "")
	awaitNumbers(t, d, 0, 6)
}

func TestRewind_AccountsForWhatTheBrokerHasRemoved(t *testing.T) {
	t.Parallel()
	eachLog(t, "jetstream", "kfake kafka", func(t *testing.T, s logSource) {
		d := clitest.NewFileDB(t)
		table := openIntake(t, d)
		storeLog(t, d, table, s, 2, 9)
		s.trim(4)
		_, said := rewindAll(t, d, s)
		clitest.Contains(t, said, "the log begins at 2", "5 waiting events", "or to where the broker's log begins")
		s.trim(6) // two withdrawn events expire before they are read again
		r, _ := readLog(t, table, s, "")
		awaitNumbers(t, d, 2, 4, 6, 9)
		if _, removed := r.AtSource(); removed != 2 {
			t.Errorf("%d messages are reported as removed, want 2", removed)
		}
		clitest.Must(t, d.Env(), "dead", "retry", "--consumer", "billing", "--cause", "withdrawn", "--yes")
		awaitNumbers(t, d, 2, 4, 6, 9, 4, 6)
	})
}

func TestRewind_LosesNoStoredEventAndShowsInStatus(t *testing.T) {
	t.Parallel()
	eachIntake(t, "postgres", func(t *testing.T, env []string, table dbapi.Intake) {
		s := jetStreamLog(t)
		status := func() string { return clitest.Must(t, env, "status", "--consumer", "billing") }
		store := func(events int) {
			_, stop := readLog(t, table, s, "")
			defer stop()
			testutil.Eventually(t, "the events are stored", func() bool {
				n, err := table.Backlog(t.Context(), 100)
				return err == nil && n >= events
			})
		}
		s.fill(0, 5)
		store(5)
		for range 2 { // as after an interruption
			clitest.Must(t, env, "rewind", "--consumer", "billing", "--from", s.url, "--since", "1h", "--yes")
		}
		clitest.Contains(t, status(), "A rewind is unfinished in 1 partition", "while no consumer runs", "Neither retry nor discard", "pending 0,", "dead 5")
		clitest.Contains(t, clitest.Fails(t, env, "status", "--consumer", "billing", "--max-age", "1h", "--json"), `"rewinding"`, "a rewind is unfinished")

		s.trim(2)
		store(3)
		said := status()
		if clitest.Contains(t, said, "pending 3,", "dead 2"); strings.Contains(said, "rewind") {
			t.Errorf("after the rewind:\n%s", said)
		}
		clitest.Must(t, env, "dead", "retry", "--consumer", "billing", "--cause", "withdrawn", "--yes")
		clitest.Contains(t, status(), "pending 5,", "dead 0")
	})
}

func TestRewind_ACopyGoesOnlyWithItsOwnMessage(t *testing.T) {
	t.Parallel()
	eachIntake(t, "mongodb", func(t *testing.T, env []string, table dbapi.Intake) {
		const events = 1100 // several statements, and several batches of a cursor
		store := func(b dbapi.Batch, want string) {
			t.Helper()
			b.Consumer = "c"
			_, err := table.Store(t.Context(), b)
			testutil.Must(t, err)
			clitest.Contains(t, clitest.Must(t, env, "status", "--consumer", "billing"), want)
		}
		id, m := outbox.NewID(), dbapi.Message{ID: "1"}
		for n := range events + 1 { // the last is a dead letter of another class, with the first one's place
			m.Rows = append(m.Rows, dbapi.Row{Event: outbox.Event{ID: id, Topic: "received", Headers: map[string]string{"the-place": strconv.Itoa(n % events)}}})
		}
		m.Rows[events].Cause = "refused"
		store(dbapi.Batch{Messages: []dbapi.Message{m}}, "dead 1\n")
		store(dbapi.Batch{Withdraw: &dbapi.Withdrawal{Header: "the-place", Choose: func(_ context.Context, values []string) (all []int, _ error) {
			for i := range values {
				all = append(all, i)
			}
			return all, nil
		}}}, "dead 1101\n")
		first := dbapi.Copies{Header: "the-place", IDs: []outbox.ID{id}, Topics: []string{"received"}, Values: []string{"0"}}
		store(dbapi.Batch{Replaces: first, DryRun: true}, "dead 1101\n")
		store(dbapi.Batch{Replaces: first}, "dead 1100\n")
	})
}

func TestRewind_SaysThatARedisStreamIsTrimmed(t *testing.T) {
	t.Parallel()
	d, s := clitest.NewFileDB(t), redisLog(t)
	storeLog(t, d, openIntake(t, d), s, 2, 3)
	server, stream, _ := strings.Cut(s.url, "?stream=")
	options, err := goredis.ParseURL(server)
	testutil.Must(t, err)
	client := goredis.NewClient(options)
	defer client.Close()
	for i, want := range []string{"the log begins at 2", "has removed all messages"} {
		testutil.Must(t, client.XTrimMaxLen(t.Context(), stream, int64(1-i)).Err())
		_, said := rewindAll(t, d, s)
		clitest.Contains(t, said, want)
	}
}

func TestRewind_KeepsOrRefusesEventsThatItCannotFind(t *testing.T) {
	t.Parallel()
	d, s := clitest.NewFileDB(t), jetStreamLog(t)
	table := openIntake(t, d)
	storeLog(t, d, table, s, 1, 3)
	const change = "UPDATE consume_billing SET headers = json_set(headers, '$.postrider-key-rule', "
	restore := backUp(t, d, "consume_billing")
	d.Exec(t, change+"'v2')") // as the fourth release stored them
	if code, said := rewindAll(t, d, s); code == clitest.ExitFine || !strings.Contains(said, "2 waiting events") {
		t.Errorf("exit code %d: %s", code, said)
	}
	d.Exec(t, restore)
	d.Exec(t, change+"(headers ->> 'postrider-key-rule') || '0')") // the same offsets at another time, as in a former stream
	_, said := rewindAll(t, d, s)
	clitest.Contains(t, said, "2 waiting events that the broker no longer has")
	readLog(t, table, s, "")
	awaitNumbers(t, d, 1, 3, 0, 3)
}

func TestRewind_AWithdrawalCommitsWithItsMove(t *testing.T) {
	t.Parallel()
	eachIntake(t, "mongodb", func(t *testing.T, _ []string, table dbapi.Intake) {
		m := dbapi.Message{ID: "1"}
		for _, r := range [][2]string{{"k", "a 1"}, {"k", "a 2"}, {"k", "b 1"}, {"", "a 3"}, {"k", ""}} {
			e := outbox.Event{ID: outbox.NewID(), Topic: "received", Key: r[0], Headers: map[string]string{}}
			if r[1] != "" {
				e.Headers["the-place"] = r[1]
			}
			m.Rows = append(m.Rows, dbapi.Row{Event: e})
		}
		_, err := table.Store(t.Context(), dbapi.Batch{Consumer: "c", Messages: []dbapi.Message{m}, Moves: []sourcelog.Move{{Name: "p", From: sourcelog.Absent, To: 9}}})
		testutil.Must(t, err)
		stopped := errors.New("stopped")
		for _, c := range []struct {
			from, to      int64
			prefix, seen  string
			failure, want error
		}{
			{8, 1, "a ", "", nil, sourcelog.ErrMoved},
			{9, 1, "a ", "a 1,a 2,a 3", stopped, stopped},
			{9, 1, "a ", "a 1,a 2,a 3", nil, nil},
			{1, 0, "", ",a 1,a 3,b 1", stopped, stopped},
		} {
			seen := ""
			_, err := table.Store(t.Context(), dbapi.Batch{
				Consumer: "c", Moves: []sourcelog.Move{{Name: "p", From: c.from, To: c.to}},
				Withdraw: &dbapi.Withdrawal{Header: "the-place", Prefix: c.prefix, Choose: func(_ context.Context, values []string) ([]int, error) {
					seen = strings.Join(slices.Sorted(slices.Values(values)), ",")
					return []int{slices.Index(values, "a 2")}, c.failure
				}},
			})
			if !errors.Is(err, c.want) || seen != c.seen {
				t.Errorf("%+v: saw %q, %v", c, seen, err)
			}
		}
	})
}
