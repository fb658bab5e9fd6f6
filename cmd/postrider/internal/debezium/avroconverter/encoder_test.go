package avroconverter

import (
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

// newEncoder returns an encoder that expands payloads, with a registry that has the schema of its keys.
func newEncoder(t *testing.T, mode string) (kafka.ContextEncoder, *srfake.Registry) {
	registry := srfake.New()
	t.Cleanup(registry.Close)
	registry.SeedSchema("orders-key", 1, 1, sr.Schema{Schema: `"string"`})
	return encoderAt(t, registry.URL(), mode), registry
}

func encoderAt(t *testing.T, url, mode string) kafka.ContextEncoder {
	settings := config.AvroConverter{Registry: config.Registry{URL: url}, Schema: mode}
	enc, err := NewEncoder([]config.Debezium{{
		Columns: map[string]string{"id": "string", "topic": "string", "key": "string not null", "payload": "json"},
		ID:      "id", RouteBy: "topic", Key: "key", Payload: "payload", ExpandJSON: true,
		KeyConverter: config.ConverterAvro, KeyAvro: settings, ValueConverter: config.ConverterAvro, ValueAvro: settings,
	}})
	testutil.Must(t, err)
	return enc.(kafka.ContextEncoder)
}

func eventOf(payload string) *relay.Event {
	return &relay.Event{Identity: "7", Topic: "orders", Destination: "orders", Key: "k", Payload: []byte(payload)}
}

func encodes(t *testing.T, enc kafka.ContextEncoder, payload, want string) {
	t.Helper()
	r, err := enc.EncodeContext(t.Context(), eventOf(payload))
	if err != nil || string(r.Key) != "\x00\x00\x00\x00\x01\x02k" || string(r.Value) != "\x00\x00\x00\x00"+want {
		t.Errorf("%s: got %q and %q, %v, want %q", payload, r.Key, r.Value, err, want)
	}
}

func refuses(t *testing.T, enc kafka.ContextEncoder, payload string, class func(error) bool, want string) {
	t.Helper()
	if _, err := enc.EncodeContext(t.Context(), eventOf(payload)); !class(err) || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got %v, want %s in its class", payload, err, want)
	}
}

func oneField(record, field string) sr.Schema {
	return sr.Schema{Schema: `["null",{"type":"record","name":"` + record + `","fields":[{"name":"` + field + `","type":["null","int"]}]}]`}
}

func TestEncoder_FindsTheVersionOfEachPayload(t *testing.T) {
	enc, registry := newEncoder(t, "")
	for i, s := range []sr.Schema{oneField("payload", "a"), oneField("other", "a"), oneField("other", "b"), oneField("payload", "c")} {
		registry.SeedSchema("orders-value", 1+i, 2+i, s)
	}
	encodes(t, enc, `{"a":1}`, "\x02\x02\x02\x02")
	encodes(t, enc, `{"b":1}`, "\x04\x02\x02\x02")
	encodes(t, enc, `{"c":1}`, "\x05\x02\x02\x02")
	refuses(t, enc, `{"d":1}`, relay.IsRejected, `no version of subject "orders-value"`)
	refuses(t, enc, `{"a-b":1}`, relay.IsPermanent, `"a-b" is not a valid name`)
	refuses(t, enc, `{"a@example.com":1}`, relay.IsPermanent, "the name of a member")
	null := eventOf("")
	null.Key, null.Payload = "", nil
	if r, err := enc.Encode(null); err != nil || r.Key != nil || r.Value != nil {
		t.Errorf("null became %q and %q, %v", r.Key, r.Value, err)
	}
}

func TestEncoder_RegistersOnlyWhenItPublishes(t *testing.T) {
	enc, registry := newEncoder(t, config.RegisterSchema)
	var posts atomic.Int32
	registry.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		refused := r.Method == http.MethodPost && posts.Add(1) > 2
		if refused {
			http.Error(w, `{"error_code":409}`, http.StatusConflict)
		}
		return refused
	})
	if _, err := enc.Encode(eventOf(`{"a":1}`)); !relay.IsUnavailable(err) || posts.Load() != 0 {
		t.Errorf("%d registrations, %v", posts.Load(), err)
	}
	for range 3 {
		encodes(t, enc, `{"a":1}`, "\x02\x02\x02\x02")
		encodes(t, enc, `{"b":true}`, "\x03\x02\x02\x01")
	}
	refuses(t, enc, `{"a":"x"}`, relay.IsRejected, "incompatible")
	registry.Close()
	encodes(t, enc, `{"a":1}`, "\x02\x02\x02\x02")
	refuses(t, enc, `{"c":1}`, relay.IsUnavailable, "schema registry")
}

func TestEncoder_FindsWhatItRegisteredInARealRegistry(t *testing.T) {
	tier.Full(t)
	url := testenv.StartApicurio(t).URL()
	registering, payloads := encoderAt(t, url, config.RegisterSchema), []string{`{"a":1}`, `{"a":1,"b":{"c":[1.5]}}`, `"text"`}
	var sent []kafka.Record
	for _, payload := range payloads {
		var r kafka.Record
		var err error
		testutil.Eventually(t, "an answer of the registry", func() bool { // a new server is slow
			r, err = registering.EncodeContext(t.Context(), eventOf(payload))
			return !relay.IsUnavailable(err)
		})
		testutil.Must(t, err)
		sent = append(sent, r)
	}
	finding := encoderAt(t, url, config.FindSchema)
	for i, payload := range payloads {
		if r, err := finding.Encode(eventOf(payload)); err != nil || !reflect.DeepEqual(r, sent[i]) {
			t.Errorf("%s: got %q, %v, want %q", payload, r.Value, err, sent[i].Value)
		}
	}
}

func TestEncoder_RegistersNothingPastARule(t *testing.T) {
	enc, registry := newEncoder(t, config.RegisterSchema)
	ruled := oneField("payload", "a")
	ruled.SchemaRuleSet = &sr.SchemaRuleSet{DomainRules: []sr.SchemaRule{{Name: "pii", Mode: sr.SchemaRuleModeWriteRead}}}
	registry.SeedSchema("orders-value", 1, 2, ruled)
	refuses(t, enc, `{"a":1}`, relay.IsUnavailable, `rule "pii"`)
	refuses(t, enc, `{"b":1}`, relay.IsUnavailable, `rule "pii"`)
}

func TestEncoder_FitsAPayloadToTheLatestVersion(t *testing.T) {
	enc, registry := newEncoder(t, config.LatestSchema)
	registry.SeedSchema("orders-value", 1, 2, sr.Schema{Schema: `{"type":"record","name":"Order","fields":[{"name":"a","type":"long"},{"name":"b","type":"string"}]}`})
	encodes(t, enc, `{"b":"x","a":1}`, "\x02\x02\x02x")
	refuses(t, enc, `{"a":1}`, relay.IsRejected, "field b: missing")
}

func TestEncoder_TakesNeitherBytesNorAStringForTheOther(t *testing.T) {
	const record = `{"type":"record","name":"Value","fields":[{"name":"payload","type":"%s"},{"name":"k","type":"string"}]}`
	for _, c := range []struct{ column, registered, want, refusal string }{
		{column: "bytes", registered: `"string"`, refusal: "expected string, found bytes"},
		{column: "string", registered: `"bytes"`, refusal: "expected bytes, found a string"},
		{column: "bytes", registered: fmt.Sprintf(record, "string"), refusal: "field payload: expected string, found bytes"},
		{column: "bytes", registered: `"bytes"`, want: "abcd"},
		{column: "bytes", registered: `["string","bytes"]`, want: "\x02\x08abcd"},
		{column: "bytes", registered: fmt.Sprintf(record, "bytes"), want: "\x08abcd\x02k"},
	} {
		_, registry := newEncoder(t, "")
		registry.SeedSchema("orders-value", 1, 2, sr.Schema{Schema: c.registered})
		settings := config.AvroConverter{Registry: config.Registry{URL: registry.URL()}, Schema: config.LatestSchema}
		router := config.Debezium{
			Columns: map[string]string{"id": "string", "topic": "string", "key": "string not null", "payload": c.column},
			ID:      "id", RouteBy: "topic", Key: "key", Payload: "payload",
			KeyConverter: config.ConverterAvro, KeyAvro: settings, ValueConverter: config.ConverterAvro, ValueAvro: settings,
		}
		if strings.Contains(c.registered, "record") {
			router.Envelope, router.EnvelopeName = []string{"key:k"}, "shop"
		}
		enc, err := NewEncoder([]config.Debezium{router})
		testutil.Must(t, err)
		if c.refusal != "" {
			refuses(t, enc.(kafka.ContextEncoder), "abcd", relay.IsRejected, c.refusal)
		} else {
			encodes(t, enc.(kafka.ContextEncoder), "abcd", "\x02"+c.want)
		}
	}
}

func TestEncoder_KeepsTheClassOfAnErrorInTheBroker(t *testing.T) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	testutil.Must(t, err)
	defer cluster.Close()
	enc, registry := newEncoder(t, "")
	registry.SeedSchema("orders-value", 1, 2, oneField("payload", "a"))
	broker, err := kafka.New(kafka.Config{URL: "kafka://" + cluster.ListenAddrs()[0], Encoder: enc})
	testutil.Must(t, err)
	defer broker.Close(t.Context())
	for _, c := range []struct {
		topic, payload string
		class          func(error) bool
	}{
		{"orders", `{"a":1}`, func(err error) bool { return err == nil }},
		{"orders", `{"b":1}`, relay.IsRejected},
		{"orders", `{"a-b":1}`, relay.IsPermanent},
		{"unregistered", `{"a":1}`, relay.IsUnavailable},
		{"no topic", `{"a":1}`, relay.IsPermanent},
	} {
		e := eventOf(c.payload)
		e.Topic = c.topic
		if err := broker.Publish(t.Context(), []relay.Event{*e})[0]; !c.class(err) {
			t.Errorf("%s to %s: %v", c.payload, c.topic, err)
		}
	}
	if stored := cluster.PartitionInfo("orders", 0).HighWatermark; stored != 1 {
		t.Errorf("%d records", stored)
	}
}
