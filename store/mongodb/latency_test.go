package mongodb

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/relay/spec"
)

// The load is that of "make compare": a drain, whose deleted entries stay in the indexes, and then
// transactions at random times.
const (
	latencyBacklog = 200_000
	latencyRate    = 200
	latencyWarm    = 5 * time.Second
	latencyTime    = 20 * time.Second
)

// BenchmarkLatency measures the time from a commit to a broker in memory, and to a bare change
// stream beside the relay. It logs what the relay was doing while its slowest events waited. Run
// it with -benchtime 1x.
func BenchmarkLatency(b *testing.B) {
	for _, read := range []string{spec.ReadTail, spec.ReadPoll} {
		b.Run("read="+read, func(b *testing.B) {
			s := setupAt(b, testenv.StartMongoDB(b, testenv.MongoDBConfig{}).Database(b))
			testutil.Must(b, s.CreateCollection(b.Context(), "orders"))
			s.fill(b, latencyBacklog, 10_000, 300)
			run := &latencyRun{setup: s, Store: s.store(b)}
			ctx, stop := context.WithCancel(b.Context())
			var group sync.WaitGroup
			defer group.Wait()
			defer stop()
			r := run.newRelay(b, read)
			group.Go(func() { _ = r.Run(ctx) })
			testutil.Within(b, 5*time.Minute, "the drain", func() bool { return r.Delivered() >= latencyBacklog })
			bare, err := s.Outbox.Watch(ctx, bson.A{bson.M{"$match": bson.M{"operationType": "insert"}}})
			testutil.Must(b, err)
			group.Go(func() {
				for bare.Next(ctx) {
					run.streamed.Store(bare.Current.Lookup("fullDocument", "key").StringValue(), time.Now())
				}
			})
			run.arrive(b, "warm ", latencyWarm)
			for i := 0; b.Loop(); i++ {
				run.report(b, run.arrive(b, fmt.Sprint(i, " "), latencyTime))
			}
		})
	}
}

// latencyRun is the relay's store, and records the times of its fetches.
type latencyRun struct {
	*Store
	setup               *setup
	published, streamed sync.Map // from a key to a time.Time
	fetches             sync.Map // from the start to the end
}

func (l *latencyRun) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	defer func(began time.Time) { l.fetches.Store(began, time.Now()) }(time.Now())
	return l.Store.Fetch(ctx, q)
}

// timedBroker keeps no event, so that the garbage collector has little to do.
type timedBroker struct {
	driver.Broker
	published *sync.Map
}

func (b timedBroker) Publish(_ context.Context, events []driver.Event) []error {
	for i := range events {
		if events[i].Topic != "bench" {
			b.published.Store(events[i].Key, time.Now())
		}
	}
	return make([]error, len(events))
}

func (l *latencyRun) newRelay(b *testing.B, read string) *relay.Relay {
	r, err := relay.New(spec.Config{
		Databases: []spec.Database{{Name: "shop", Store: l, Read: read}},
		Brokers:   map[string]driver.Broker{"default": timedBroker{memory.NewBroker(memory.ServerConfig{}), &l.published}},
		Routes:    []spec.Route{{}},
	})
	testutil.Must(b, err)
	return r
}

// sample is one event.
type sample struct {
	key        string
	committing time.Time
	relay      time.Duration
	bare       time.Duration
}

// arrive writes an order and its event at random times, and waits for the events.
func (l *latencyRun) arrive(b *testing.B, prefix string, d time.Duration) (samples []*sample) {
	var writers sync.WaitGroup
	random, began := rand.New(rand.NewPCG(2, 2)), time.Now()
	for at := time.Duration(0); at < d; at += time.Duration(random.ExpFloat64() * float64(time.Second) / latencyRate) {
		time.Sleep(time.Until(began.Add(at)))
		x := &sample{key: prefix + strconv.Itoa(len(samples))}
		samples = append(samples, x)
		writers.Go(func() {
			if err := l.write(b.Context(), x); err != nil {
				b.Error(err)
			}
		})
	}
	writers.Wait()
	for _, x := range samples {
		for times, took := range map[*sync.Map]*time.Duration{&l.published: &x.relay, &l.streamed: &x.bare} {
			testutil.Eventually(b, "event "+x.key, func() bool { _, ok := times.Load(x.key); return ok })
			at, _ := times.Load(x.key)
			*took = at.(time.Time).Sub(x.committing)
		}
	}
	return samples
}

func (l *latencyRun) write(ctx context.Context, x *sample) error {
	return l.setup.Client().UseSession(ctx, func(ctx context.Context) error {
		_, err := mongo.SessionFromContext(ctx).WithTransaction(ctx, func(ctx context.Context) (any, error) {
			_, err := l.setup.Collection("orders").InsertOne(ctx, bson.M{"account": x.key, "amount": 10})
			if err == nil {
				_, err = l.setup.Outbox.InsertOne(ctx, document(new(event(x.key, strings.Repeat("x", 300)))))
			}
			x.committing = time.Now()
			return nil, err
		})
		return err
	})
}

func (l *latencyRun) report(b *testing.B, samples []*sample) {
	percentiles := func(name string, of func(*sample) time.Duration) {
		slices.SortFunc(samples, func(x, y *sample) int { return cmp.Compare(of(x), of(y)) })
		b.ReportMetric(of(samples[len(samples)/2]).Seconds()*1000, name+"-p50-ms")
		b.ReportMetric(of(samples[len(samples)*99/100]).Seconds()*1000, name+"-p99-ms")
	}
	first := samples[0].committing
	percentiles("bare", func(x *sample) time.Duration { return x.bare })
	percentiles("relay", func(x *sample) time.Duration { return x.relay })

	var total, bare, fetching time.Duration
	var fetches []time.Duration
	slowest := samples[len(samples)*99/100:]
	for _, x := range slowest {
		total, bare = total+x.relay, bare+min(x.bare, x.relay)
	}
	for key, value := range l.fetches.Range {
		began, ended := key.(time.Time), value.(time.Time)
		if began.After(first) {
			fetches = append(fetches, ended.Sub(began))
		}
		for _, x := range slowest { // the part of the fetch after the bare stream had the event
			fetching += max(min(ended.Sub(x.committing), x.relay)-max(began.Sub(x.committing), x.bare), 0)
		}
	}
	slices.Sort(fetches)
	n := time.Duration(len(slowest))
	b.Logf("the slowest 1%% took %v: %v for the bare stream too, and then %v behind fetches", total/n, bare/n, fetching/n)
	if len(fetches) > 0 {
		b.Logf("%d fetches: median %v, longest %v", len(fetches), fetches[len(fetches)/2], fetches[len(fetches)-1])
	}
}
