package nats_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

const batchID = "Nats-Batch-Id"

// batchServer embeds a server, which knows batches whichever version is installed.
func batchServer(t *testing.T, config string) *server.Server {
	t.Helper()
	opts, err := server.ProcessConfigFile(adaptertest.TempFile(t, "listen: \"127.0.0.1:-1\"\n"+config))
	testutil.Must(t, err)
	opts.JetStream, opts.StoreDir, opts.NoLog, opts.NoSigs = true, t.TempDir(), true, true
	opts.WriteDeadline, opts.AuthTimeout = time.Minute, 60
	s, err := server.NewServer(opts)
	testutil.Must(t, err)
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	if !s.ReadyForConnections(patience) {
		t.Fatal("embedded server is not ready")
	}
	return s
}

func busyStream() jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: "busy", Subjects: []string{"busy.>"}, Duplicates: time.Hour, Discard: jetstream.DiscardNew, AllowAtomicPublish: true,
	}
}

func busyEvents(key, subject string, n int) []relay.Event {
	events := make([]relay.Event, n)
	for i := range events {
		events[i] = adaptertest.Event(fmt.Sprint(key, "-", i), key, subject, make([]byte, 300))
	}
	return events
}

// connectedBroker returns a broker that has connected and stored nothing.
func connectedBroker(t *testing.T, cfg nats.Config) *nats.Broker {
	t.Helper()
	b := newBroker(t, cfg)
	if err := publishOne(t, b, event("invalid", "", nil)); !relay.IsPermanent(err) {
		t.Fatalf("connect: %v", err)
	}
	return b
}

// wantStored checks that a stream holds exactly the events, in order and with their own
// headers. It returns the sizes of the batches in which they came.
func wantStored(t *testing.T, js jetstream.JetStream, stream string, events []relay.Event) (batches []int) {
	t.Helper()
	msgs := read(t, js, stream)
	if len(msgs) != len(events) {
		t.Fatalf("stream %s holds %d messages, want %d", stream, len(msgs), len(events))
	}
	size := 0
	for i, msg := range msgs {
		if got := nats.Headers(msg.Headers()); !maps.Equal(got, events[i].Headers) || !bytes.Equal(msg.Data(), events[i].Payload) {
			t.Fatalf("message %d with headers %v is not event %s", i, got, events[i].Identity)
		}
		if msg.Headers().Get(batchID) != "" {
			size++
		}
		if msg.Headers().Get("Nats-Batch-Commit") != "" {
			batches, size = append(batches, size), 0
		}
	}
	return batches
}

// wantOutcomes checks that the first events were accepted, the next one failed, and the
// others were held.
func wantOutcomes(t *testing.T, b *nats.Broker, errs []error, accepted int, failure func(error) bool) {
	t.Helper()
	for i, err := range errs {
		if i < accepted && err != nil || i == accepted && !failure(err) || i > accepted && !errors.Is(err, relay.ErrHeld) {
			t.Fatalf("event %d: %v, want %d accepted events", i, err, accepted)
		}
	}
	if n := b.Pending(); n != 0 {
		t.Errorf("%d slots are still in use", n)
	}
}

func TestBatch_Outcomes(t *testing.T) {
	t.Parallel()
	type config = jetstream.StreamConfig
	const total, odd = 200, 100
	payload := func(size int) func(*relay.Event) {
		return func(e *relay.Event) { e.Payload = make([]byte, size) }
	}
	for name, c := range map[string]struct {
		server     string
		stream     func(*config)
		event      func(*relay.Event) // changes event odd
		maxPending int
		failure    func(error) bool // of event odd
		batches    []int
	}{
		"stored":                          {batches: []int{199}},
		"max_pending":                     {maxPending: 80, batches: []int{80, 80}},
		"another subject":                 {event: func(e *relay.Event) { e.Destination = "busy.other" }, batches: []int{99, 98}},
		"no dedup id":                     {event: func(e *relay.Event) { e.DedupID = "" }, batches: []int{99, 99}},
		"large event":                     {event: payload(1<<20 - 1000), batches: []int{99, 99}},
		"batch header in a value":         {event: func(e *relay.Event) { e.Headers["note"] = batchID + batchID }},
		"no longer allowed":               {stream: func(c *config) { c.AllowAtomicPublish = false }},
		"batch too large":                 {server: "jetstream { limits { batch { max_msgs: 10 } } }"},
		"fits only without batch headers": {stream: func(c *config) { c.MaxMsgSize = 1000 }, event: payload(900)},
		"max_msg_size":                    {stream: func(c *config) { c.MaxMsgSize = 1000 }, event: payload(1000), failure: relay.IsPermanent},
		"max_payload":                     {server: "max_payload: 4096", event: payload(4096), failure: relay.IsPermanent},
		"invalid header":                  {event: func(e *relay.Event) { e.Headers["a b"] = "" }, failure: relay.IsPermanent},
		"full stream":                     {stream: func(c *config) { c.MaxMsgs = odd }, failure: relay.IsUnavailable},
		"full subject":                    {stream: func(c *config) { c.MaxMsgsPerSubject, c.DiscardNewPerSubject = odd, true }, failure: relay.IsUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := batchServer(t, c.server).ClientURL()
			js, cfg, events, accepted := connect(t, url), busyStream(), busyEvents("k", "busy.a", total), total
			if c.stream != nil {
				c.stream(&cfg)
			}
			if c.event != nil {
				c.event(&events[odd])
			}
			if c.failure != nil {
				accepted = odd
			}
			b := connectedBroker(t, nats.Config{URL: url, MaxPending: c.maxPending})
			b.AssumeBatches(makeStream(t, js, cfg))
			wantOutcomes(t, b, b.Publish(patient(t), events), accepted, c.failure)
			if got := wantStored(t, js, "busy", events[:accepted]); !slices.Equal(got, c.batches) {
				t.Errorf("batches of %v events, want %v", got, c.batches)
			}
		})
	}
}

func TestBatch_AtADistanceBeginsWithTheFirstEvent(t *testing.T) {
	t.Parallel()
	const total, odd = 40, 20
	for name, c := range map[string]struct {
		stream   func(*jetstream.StreamConfig)
		accepted int
		batches  []int
	}{
		"stored":            {func(*jetstream.StreamConfig) {}, total, []int{total}},
		"no longer allowed": {func(c *jetstream.StreamConfig) { c.AllowAtomicPublish = false }, total, nil},
		"full stream":       {func(c *jetstream.StreamConfig) { c.MaxMsgs = odd }, odd, nil},
		"subject removed":   {func(c *jetstream.StreamConfig) { c.Subjects = []string{"other"} }, 0, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := batchServer(t, "").ClientURL()
			js, cfg, events := connect(t, url), busyStream(), busyEvents("k", "busy.a", total)
			c.stream(&cfg)
			b := connectedBroker(t, nats.Config{URL: url})
			b.AssumeDistantBatches(makeStream(t, js, cfg), "busy.a")
			wantOutcomes(t, b, b.Publish(patient(t), events), c.accepted, relay.IsUnavailable)
			if got := wantStored(t, js, "busy", events[:c.accepted]); !slices.Equal(got, c.batches) {
				t.Errorf("batches of %v events, want %v", got, c.batches)
			}
		})
	}
}

// A leaf node refuses at once while its hub is away, however distant the hub's streams are.
func TestBatch_OnlyAStreamsAckTellsTheDistance(t *testing.T) {
	t.Parallel()
	url := batchServer(t, "").ClientURL()
	b, e := connectedBroker(t, nats.Config{URL: url}), busyEvents("k", "busy.a", 1)[0]
	if err := publishOne(t, b, e); err == nil || b.RoundTrip() != 0 {
		t.Fatalf("without a stream: %v, and a round trip of %v", err, b.RoundTrip())
	}
	makeStream(t, connect(t, url), busyStream())
	if err := publishOne(t, b, e); err != nil || b.RoundTrip() == 0 {
		t.Fatalf("with a stream: %v, and a round trip of %v", err, b.RoundTrip())
	}
}

func TestBatch_AtADistanceADuplicateFirstSuspendsNothing(t *testing.T) {
	t.Parallel()
	url := batchServer(t, "").ClientURL()
	js, b, events := connect(t, url), connectedBroker(t, nats.Config{URL: url}), busyEvents("k", "busy.a", 100)
	stream := makeStream(t, js, busyStream())
	wantOutcomes(t, b, b.Publish(patient(t), events[:1]), 1, nil)
	b.AssumeDistantBatches(stream, "busy.a")
	wantOutcomes(t, b, b.Publish(patient(t), events), len(events), nil)
	if got := wantStored(t, js, "busy", events); !slices.Equal(got, []int{98}) {
		t.Errorf("batches of %v events, want one after the first new event", got)
	}
}

func TestBatch_Duplicates(t *testing.T) {
	t.Parallel()
	url := batchServer(t, "").ClientURL()
	js, b, events := connect(t, url), connectedBroker(t, nats.Config{URL: url}), busyEvents("k", "busy.a", 1300)
	b.AssumeBatches(makeStream(t, js, busyStream()))
	// The second call begins with duplicates, and the third has one inside its batch.
	for _, call := range [][]relay.Event{events[:10], events[:1200], slices.Concat(events[1200:1250], events[:1], events[1250:])} {
		wantOutcomes(t, b, b.Publish(patient(t), call), len(call), nil)
	}
	if got, want := wantStored(t, js, "busy", events), []int{1000, 189}; !slices.Equal(got, want) {
		t.Errorf("batches of %v events, want %v", got, want)
	}
}

func TestBatch_TooManyInFlight(t *testing.T) {
	t.Parallel()
	url := batchServer(t, `jetstream { limits { batch { max_inflight_per_stream: 1, timeout: "1h" } } }`).ClientURL()
	js, b, events := connect(t, url), connectedBroker(t, nats.Config{URL: url}), busyEvents("k", "busy.a", 200)
	b.AssumeBatches(makeStream(t, js, busyStream()))
	_, err := js.Conn().RequestMsg(&natsgo.Msg{Subject: "busy.a", Header: natsgo.Header{batchID: {"open"}, "Nats-Batch-Sequence": {"1"}}}, patience)
	testutil.Must(t, err)
	wantOutcomes(t, b, b.Publish(patient(t), events), len(events), nil)
	if got := wantStored(t, js, "busy", events); got != nil {
		t.Errorf("batches of %v events beyond the server's limit", got)
	}
}

func TestBatch_NoLongerAllowedHandsBackWhatDoesNotFit(t *testing.T) {
	t.Parallel()
	s, cfg := batchServer(t, ""), busyStream()
	cfg.AllowAtomicPublish = false
	js, proxy := connect(t, s.ClientURL()), testenv.Proxy(t, s.Addr().String())
	proxy.SetDelay(10 * time.Millisecond)
	b := connectedBroker(t, nats.Config{URL: "nats://" + proxy.Addr()})
	b.AssumeBatches(makeStream(t, js, cfg))
	adaptertest.HandsBack(t, b, proxy, "busy.a", func() int { return len(read(t, js, "busy")) })
	if n := b.Pending(); n != 0 {
		t.Errorf("%d slots are still in use", n)
	}
}

// publishUntilMidBatch returns when the proxy has paused in the second half of a batch.
func publishUntilMidBatch(ctx context.Context, t *testing.T, proxy *testenv.FaultProxy, b *nats.Broker, events []relay.Event) <-chan []error {
	t.Helper()
	seen := 0
	paused := proxy.PauseBefore(func(request []byte) bool {
		seen += bytes.Count(request, []byte(batchID))
		return seen > len(events)/2
	})
	result := make(chan []error, 1)
	go func() { result <- b.Publish(ctx, events) }()
	select {
	case <-paused:
	case <-result:
		t.Fatal("no batch was sent")
	}
	return result
}

func TestBatch_Interrupted(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"connection lost", "timeout"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			s := batchServer(t, "")
			proxy := testenv.Proxy(t, s.Addr().String())
			js, events := connect(t, s.ClientURL()), busyEvents("k", "busy.a", 400)
			b := connectedBroker(t, nats.Config{URL: "nats://" + proxy.Addr()})
			b.AssumeBatches(makeStream(t, js, busyStream()))
			ctx, cancel := context.WithCancel(patient(t))
			defer cancel()
			result := publishUntilMidBatch(ctx, t, proxy, b, events)
			if fault == "timeout" {
				cancel()
			} else {
				proxy.Refuse()
			}
			wantOutcomes(t, b, <-result, 1, func(err error) bool {
				return err != nil && !relay.IsPermanent(err) && !relay.IsRejected(err) && !errors.Is(err, relay.ErrHeld)
			})
			wantStored(t, js, "busy", events[:1])

			// Another relay gets ahead of what the network still holds.
			other := newBroker(t, nats.Config{URL: s.ClientURL()})
			wantOutcomes(t, other, other.Publish(patient(t), events[:10]), 10, nil)
			proxy.Resume()
			retry(t, b, events[0])
			wantOutcomes(t, b, b.Publish(patient(t), events), len(events), nil)
			wantStored(t, js, "busy", events)
		})
	}
}

func TestCluster_LeaderChangesInMidBatch(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	cluster := testenv.StartNATSCluster(t)
	proxy := testenv.Proxy(t, cluster.Nodes[0].Addr())
	d := newClusterTarget(t, cluster, nats.Config{URL: cluster.URL()})
	js, stream, events := connect(t, cluster.Nodes[0].URL()), streamOf(d), busyEvents("k", d.Destination, 600)
	b := connectedBroker(t, nats.Config{URL: "nats://" + proxy.Addr()})
	if safe, err := b.InspectStream("", stream); !safe {
		t.Fatalf("batches are not safe on a replicated stream (%v)", err)
	}
	b.AssumeBatches(stream)
	wantOutcomes(t, b, b.Publish(patient(t), events[:200]), 200, nil)
	leader := cluster.StreamLeader(t, stream)
	result := publishUntilMidBatch(patient(t), t, proxy, b, events[200:])
	_, err := js.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN."+stream, nil, patience)
	testutil.Must(t, err)
	adaptertest.WaitFor(t, "another leader", func() bool { return cluster.StreamLeader(t, stream) != leader })
	retry(t, newBroker(t, nats.Config{URL: cluster.Nodes[0].URL()}), events[0])
	proxy.Resume()
	wantOutcomes(t, b, <-result, 400, nil)
	if got := wantStored(t, js, stream, events); len(got) == 0 || got[0] != 199 {
		t.Errorf("batches of %v events, want 199 in the first", got)
	}
}

func TestBatch_UnsafeStreams(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		server, domain string
		republish      *jetstream.RePublish
		plain          bool
	}{
		"not allowed":                {plain: true},
		"republish":                  {republish: &jetstream.RePublish{Source: "busy.>", Destination: "copy.>"}},
		"storage limit":              {server: "accounts { A { jetstream { max_file: 10MB }, users: [{user: u, password: p}] } }\nno_auth_user: u"},
		"namesake in another domain": {domain: "hub"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, cfg := batchServer(t, c.server).ClientURL(), busyStream()
			cfg.RePublish, cfg.AllowAtomicPublish = c.republish, !c.plain
			stream := makeStream(t, connect(t, url), cfg)
			if safe, err := connectedBroker(t, nats.Config{URL: url}).InspectStream(c.domain, stream); safe || err != nil {
				t.Errorf("safe is %t, error %v", safe, err)
			}
		})
	}
}

func TestBatch_WithoutAPIPermission(t *testing.T) {
	t.Parallel()
	url := batchServer(t, `authorization { users: [{user: admin, password: p}, {user: relay, password: p, permissions: {publish: "busy.>"}}] }`).ClientURL()
	js, events := connect(t, url, natsgo.UserInfo("admin", "p")), busyEvents("k", "busy.a", 300)
	makeStream(t, js, busyStream())
	b := newBroker(t, nats.Config{URL: strings.Replace(url, "//", "//relay:p@", 1)})
	wantOutcomes(t, b, b.Publish(patient(t), events), len(events), nil)
	if got := wantStored(t, js, "busy", events); got != nil {
		t.Errorf("batches of %v events to a stream with unknown settings", got)
	}
}

// TestBatch_CreatedStream needs no setting for batches, and they reach mirrors and sources.
func TestBatch_CreatedStream(t *testing.T) {
	if strings.HasPrefix(server.VERSION, "2.12.") { // only with scripts/alone.sh
		t.Skip("this server gets no batches for a stream with one replica")
	}
	t.Parallel()
	url := batchServer(t, "jetstream { domain: hub }").ClientURL()
	js, b := connect(t, url), newBroker(t, nats.Config{URL: url, CreateStream: true})
	var all []relay.Event
	adaptertest.WaitFor(t, "a batch", func() bool {
		events := busyEvents(fmt.Sprint("k", len(all)), "busy.a", 200)
		wantOutcomes(t, b, b.Publish(patient(t), events), len(events), nil)
		all = append(all, events...)
		return wantStored(t, js, "busy", all) != nil
	})
	origin := &jetstream.StreamSource{Name: "busy"}
	for _, cfg := range []jetstream.StreamConfig{{Name: "mirror", Mirror: origin}, {Name: "sourced", Sources: []*jetstream.StreamSource{origin}}} {
		makeStream(t, js, cfg)
		adaptertest.WaitFor(t, "a full copy", func() bool { return len(read(t, js, cfg.Name)) == len(all) })
		wantStored(t, js, cfg.Name, all)
	}
}

// BenchmarkBatches publishes in turns to a stream that allows batches and to one that does
// not. The relay passes at most 512 events of a key to a call.
func BenchmarkBatches(b *testing.B) {
	url := testenv.NATS(b).URL()
	for _, load := range []struct{ keys, each int }{{1, 512}, {1, 130}, {1, 66}, {2, 512}, {2, 260}, {4, 512}, {100, 20}, {2000, 1}} {
		b.Run(fmt.Sprintf("keys=%d/each=%d", load.keys, load.each), func(b *testing.B) {
			js, broker := connect(b, url), newBroker(b, nats.Config{URL: url})
			streams := []string{"single", "batched"}
			for _, name := range streams {
				makeStream(b, js, jetstream.StreamConfig{Name: name, AllowAtomicPublish: name == "batched"})
			}
			spent, sent := map[string]float64{}, 0
			for b.Loop() {
				slices.Reverse(streams)
				for _, name := range streams {
					var events []relay.Event
					for key := range load.keys {
						events = append(events, busyEvents(fmt.Sprint(sent, "-", key), name, load.each)...)
					}
					start := time.Now()
					testutil.Must(b, errors.Join(broker.Publish(b.Context(), events)...))
					spent[name] += time.Since(start).Seconds()
				}
				sent += load.keys * load.each
			}
			b.ReportMetric(float64(sent)/spent["batched"], "events/s")
			b.ReportMetric(spent["single"]/spent["batched"], "ratio")
		})
	}
}
