package crosscheck

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func sample(id string) kafka.Record {
	return kafka.Record{
		Topic: "t", Partition: new(1), Key: []byte{}, Value: []byte(`{"a":[{"x":1,"y":2}]}`), Time: time.UnixMilli(5000 - int64(len(id))),
		Headers: []kafka.Header{{Name: "id", Value: []byte(id)}, {Name: "ce-null"}},
	}
}

type sampleEncoder struct{}

func (sampleEncoder) Topic(string) string { return "t" }

func (sampleEncoder) Encode(e *relay.Event) (kafka.Record, error) {
	if e.Identity == "bad" {
		return kafka.Record{}, errors.New("no record")
	}
	return sample(e.Identity), nil
}

func TestCompare_FindsWhatABrokerWithTheEncoderHasSent(t *testing.T) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(3, "t"))
	testutil.Must(t, err)
	defer cluster.Close()
	cfg := kafka.Config{URL: "kafka://" + cluster.ListenAddrs()[0], Encoder: sampleEncoder{}}
	broker, err := kafka.New(cfg)
	testutil.Must(t, err)
	defer broker.Close(t.Context())
	events := []relay.Event{{Identity: "bad", Key: "a"}, {Identity: "held", Key: "a"}, {Identity: "1", Key: "b"}, {Identity: "22", Key: "b"}}
	if errs := broker.Publish(t.Context(), events); !relay.IsPermanent(errs[0]) || !errors.Is(errs[1], relay.ErrHeld) || errors.Join(errs[2:]...) != nil {
		t.Fatal(errs)
	}
	if r, err := Compare(t.Context(), cfg, events[2:], time.Minute); err != nil || r.Same != 2 {
		t.Errorf("sent events: %+v, %v", r, err)
	}
	if r, err := Compare(t.Context(), cfg, events[1:2], 50*time.Millisecond); err != nil || len(r.Missing) != 1 {
		t.Errorf("an event that was not sent: %+v, %v", r, err)
	}
}

func TestMatcher_NamesThePartThatDiffers(t *testing.T) {
	for want, change := range map[string]func(*kgo.Record){
		"key":                 func(r *kgo.Record) { r.Key = nil },
		"value, from byte 11": func(r *kgo.Record) { r.Value = []byte(`{"a":[{"x":2,"y":1}]}`) },
		`header "id"`:         func(r *kgo.Record) { r.Headers[0].Value = []byte(`{"schema":{},"payload":"1"}`) },
		`header "ce-null"`:    func(r *kgo.Record) { r.Headers[1].Value = []byte{} },
		"number of headers":   func(r *kgo.Record) { r.Headers[2].Key = "more" },
		"partition":           func(r *kgo.Record) { r.Partition = 2 },
		"timestamp":           func(r *kgo.Record) { r.Timestamp = time.Now() },
		"":                    func(r *kgo.Record) { r.Value = []byte(`{"a":[{"y":2,"x":1}]}`) },
	} {
		m, ours := newMatcher(&kafka.Broker{}), sample("1")
		m.expect("event", ours)
		theirs := &kgo.Record{
			Topic: "t", Partition: 1, Key: ours.Key, Value: ours.Value, Timestamp: ours.Time,
			Headers: []kgo.RecordHeader{{Key: "id", Value: []byte("1")}, {Key: "ce-null"}, {Key: "__debezium.context.runId"}},
		}
		change(theirs)
		m.see(theirs)
		if r := m.result(); want == "" && r.Reordered != 1 || want != "" && (len(r.Different) != 1 || !strings.HasPrefix(r.Different[0].Part, want)) {
			t.Errorf("want %q, got %+v", want, r)
		}
	}
}
