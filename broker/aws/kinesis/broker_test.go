package kinesis_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	api "github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/awstest"
	"github.com/postrider/postrider/broker/aws/kinesis"
	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(awstest.Run(m)) }

func TestBroker(t *testing.T) { brokertest.Run(t, harness()) }

func BenchmarkPublish(b *testing.B) { brokertest.Bench(b, harness()) }

func harness() brokertest.Harness {
	return brokertest.Harness{
		New:    func(t testing.TB) *brokertest.Target { return newTarget(t, testenv.Moto(t).URL()) },
		Faulty: newFaulty,
		Unencrypted: func(t testing.TB, ca string) (relay.Broker, error) {
			return kinesis.New(aws.Config{Endpoint: testenv.Moto(t).URL(), CAFile: ca})
		},
		Unreachable: func(t testing.TB) relay.Broker {
			return newBroker(t, aws.Config{Endpoint: "http://" + testenv.UnusedAddr(t)})
		},
		Light: true, // moto answers some hundred requests a second
		// The limit is the stream's, so it is moto that refuses the suite's large events.
		Caps: brokertest.Caps{Ordered: true, Headers: true, Tombstones: true, MaxBytes: 1 << 20},
	}
}

// newFaulty breaks only its own connections to the shared server. A restart is left out,
// because moto forgets its streams.
func newFaulty(t testing.TB) *brokertest.Faulty {
	server := testenv.Moto(t)
	proxy := testenv.Proxy(t, server.Addr())
	return adaptertest.Behind(proxy, newTarget(t, proxy.URL(t, server.URL())), nil)
}

func newTarget(t testing.TB, endpoint string) *brokertest.Target {
	t.Helper()
	s := newStream(t)
	return &brokertest.Target{Broker: newBroker(t, aws.Config{Endpoint: endpoint}), Destination: s.name, Read: s.readAll}
}

// newBroker gives the emulator the time that it takes on a busy machine.
func newBroker(t testing.TB, cfg aws.Config) *kinesis.Broker {
	t.Helper()
	cfg.ConnectTimeout, cfg.RequestTimeout = time.Minute, time.Minute
	return adaptertest.Open(t, kinesis.New, cfg)
}

// stream is a test's own stream. It has two shards, so a key that changed shards would show.
type stream struct {
	name   string
	client *api.Client

	mu        sync.Mutex
	iterators [2]*string
	read      [2][]brokertest.Received
}

func newStream(t testing.TB) *stream {
	t.Helper()
	s := &stream{name: fmt.Sprintf("s%016x", rand.Uint64()), client: api.NewFromConfig(awstest.Config(testenv.Moto(t).URL()))}
	_, err := s.client.CreateStream(t.Context(), &api.CreateStreamInput{StreamName: &s.name, ShardCount: sdk.Int32(int32(len(s.iterators)))})
	testutil.Must(t, err)
	for shard := range s.iterators {
		out, err := s.client.GetShardIterator(t.Context(), &api.GetShardIteratorInput{
			StreamName: &s.name, ShardId: new(fmt.Sprintf("shardId-%012d", shard)), ShardIteratorType: types.ShardIteratorTypeTrimHorizon,
		})
		testutil.Must(t, err)
		s.iterators[shard] = out.ShardIterator
	}
	return s
}

// readAll returns the records of one shard after the other.
func (s *stream) readAll(t testing.TB) (all []brokertest.Received) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for shard := range s.iterators {
		out, err := s.client.GetRecords(t.Context(), &api.GetRecordsInput{ShardIterator: s.iterators[shard]})
		testutil.Must(t, err)
		s.iterators[shard] = out.NextShardIterator
		for _, r := range out.Records {
			m, err := kinesis.Read(r.Data)
			testutil.Must(t, err)
			s.read[shard] = append(s.read[shard], brokertest.Received{ID: m.Headers["ce-id"], Headers: m.Headers, ContentType: m.ContentType, Payload: m.Payload})
		}
		all = append(all, s.read[shard]...)
	}
	return all
}
