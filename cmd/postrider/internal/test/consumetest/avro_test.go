package consumetest

import (
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/postrider/postrider/cmd/postrider/internal/avro/schemaregistry"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// avroWorld has a route that encodes the topic "orders", and a consumer that decodes it.
type avroWorld struct {
	db      clitest.Database
	handler *recordingHandler
	env     []string
	kafka   string
	from    string
}

func newAvroWorld(t *testing.T, kafka, registry string) avroWorld {
	d := clitest.NewFileDB(t).Migrated(t)
	file := fmt.Sprintf(`brokers: [{url: "kafka://%s?create_topic=true"}]
routes: [{topic: orders, max_attempts: 1, on_failure: dead_letter, avro: {registry: &registry %s}}]
consumers: [{name: billing, type_from: "json:state", avro: {registry: *registry}}]
`, kafka, registry)
	env := append(d.Env(), "POSTRIDER_CONFIG="+clitest.PutFile(t, t.TempDir(), "postrider.yaml", file))
	return avroWorld{d, newRecordingHandler(t, acceptAll), env, kafka, "kafka://" + kafka + "?topic=orders"}
}

func newMockAvroWorld(t *testing.T) (avroWorld, *srfake.Registry) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	testutil.Must(t, err)
	t.Cleanup(cluster.Close)
	registry := srfake.New()
	t.Cleanup(registry.Close)
	return newAvroWorld(t, cluster.ListenAddrs()[0], fmt.Sprintf("{url: %q, username: key, password: %s}", registry.URL(), clitest.Canary)), registry
}

func (w avroWorld) write(t *testing.T, payload string) {
	clitest.Must(t, w.env, "write", "--topic", "orders", "--key", "k", "--payload", payload)
}

func (w avroWorld) consume(t *testing.T) clitest.Running {
	return startConsumer(t, w.env, "billing", w.from, w.handler.url)
}

const avroOrder = `{"type":"record","name":"Order","fields":[{"name":"invoice_number","type":"int"},{"name":"state","type":"string","default":"new"}]}`

func TestAvro_EventsWaitForTheRegistryOnBothSides(t *testing.T) {
	t.Parallel()
	w, registry := newMockAvroWorld(t)
	for _, number := range []string{"1", `"two"`, "3"} {
		w.write(t, `{"invoice_number":`+number+`}`)
	}
	w.db.Exec(t, "INSERT INTO outbox (topic, key) VALUES ('orders', 'k')")
	relay := clitest.StartCommand(t, w.env, "relay")
	relay.WaitFor(t, "not registered")
	registry.SeedSchema("orders-value", 1, 7, sr.Schema{Schema: avroOrder})
	clitest.AwaitRows(t, w.db, relay, "outbox", 0)
	relay.MustStop(t)
	clitest.Contains(t, clitest.Must(t, w.env, "dead", "list", "--json"), "field invoice_number: expected int, found a string")

	var up atomic.Bool
	registry.Intercept(func(response http.ResponseWriter, _ *http.Request) bool {
		if up.Load() {
			return false
		}
		http.Error(response, clitest.Canary, http.StatusServiceUnavailable)
		return true
	})
	stopped := w.consume(t)
	stopped.WaitFor(t, "schema 7: status 503")
	stopped.MustStop(t)
	clitest.Contains(t, clitest.Fails(t, append(w.env, "POSTRIDER_CONSUMERS__0__TO__URL=stdout:"), "doctor", "--consumer", "billing"), "schema registry: status 503")
	r := w.consume(t)
	r.WaitFor(t, "schema 7: status 503")
	up.Store(true)
	got := w.handler.await(t, r, 3)
	got[0].expect(t, `{"invoice_number":1,"state":"new"}`, "content-type", "application/json", "ce-type", "new")
	got[1].expect(t, `{"invoice_number":3,"state":"new"}`)
	got[2].expect(t, "", "content-type", "")
	r.MustStop(t)
}

func TestAvro_ARefusedRecordIsDecodedWhenItIsRetried(t *testing.T) {
	t.Parallel()
	w, registry := newMockAvroWorld(t)
	registry.SeedSchema("orders-value", 1, 7, sr.Schema{Schema: avroOrder})
	w.write(t, `{"invoice_number":1}`)
	clitest.Must(t, w.env, "relay", "--once")
	wrong := srfake.New()
	t.Cleanup(wrong.Close)
	wrong.SeedSchema("other", 1, 7, sr.Schema{Schema: `"int"`})
	r := startConsumer(t, append(w.env, "POSTRIDER_CONSUMERS__0__AVRO__REGISTRY__URL="+wrong.URL()), "billing", w.from, w.handler.url)
	clitest.AwaitRows(t, w.db, r, "consume_billing_dead", 1)
	r.MustStop(t)
	clitest.Contains(t, clitest.Must(t, w.env, "dead", "list", "--consumer", "billing"), "decode with schema 7")
	clitest.Must(t, w.env, "dead", "retry", "--topic", "received", "--yes", "--consumer", "billing")
	w.handler.await(t, w.consume(t), 1)[0].expect(t, `{"invoice_number":1,"state":"new"}`)
}

func TestAvro_ASchemaIDInAHeaderOutlastsARefusal(t *testing.T) {
	t.Parallel()
	w, registry := newMockAvroWorld(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(w.kafka))
	testutil.Must(t, err)
	defer client.Close()
	header := kgo.RecordHeader{Key: schemaregistry.IDHeader, Value: []byte{0, 0, 0, 0, 200}}
	testutil.Must(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("\x00\x02a"), Headers: []kgo.RecordHeader{header}}).FirstErr())
	rules := &sr.SchemaRuleSet{DomainRules: []sr.SchemaRule{{Name: "encryptPII", Type: "ENCRYPT", Mode: sr.SchemaRuleModeWriteRead}}}
	registry.SeedSchema("orders-value", 1, 200, sr.Schema{Schema: avroOrder, SchemaRuleSet: rules})
	r := w.consume(t)
	clitest.AwaitRows(t, w.db, r, "consume_billing_dead", 1)
	r.MustStop(t)
	clitest.Contains(t, clitest.Must(t, w.env, "dead", "list", "--json", "--consumer", "billing"), "encryptPII")
	clitest.Must(t, w.env, "dead", "retry", "--topic", "received", "--yes", "--consumer", "billing")
	w.env = append(w.env, "POSTRIDER_CONSUMERS__0__AVRO__REGISTRY__IGNORE_RULES=encryptPII")
	w.handler.await(t, w.consume(t), 1)[0].expect(t, `{"invoice_number":0,"state":"a"}`, schemaregistry.IDHeader, "", "postrider-headers", "")
}

func TestAvro_DoctorAndDryRun(t *testing.T) {
	t.Parallel()
	w, registry := newMockAvroWorld(t)
	clitest.Contains(t, clitest.Must(t, w.env, "config", "print"), "{destination}-value")
	clitest.Contains(t, clitest.Fails(t, w.env, "doctor"), `subject "orders-value": not registered`)
	registry.SeedSchema("orders-value", 1, 7, sr.Schema{Schema: avroOrder})
	if shown := clitest.Program(t, w.env, "doctor").Shown(); strings.Contains(shown, "schema registry") {
		t.Error(shown)
	}
	clitest.Contains(t, clitest.Fails(t, w.env, "doctor", "--topic", "orders", "--send"), "no test event was sent")
	w.write(t, `{"invoice_number":1}`)
	w.write(t, `{}`)
	clitest.Contains(t, clitest.Fails(t, w.env, "relay", "--dry-run"), "application/avro", "10 bytes", "field invoice_number: missing")
}

func TestAvro_ExchangesRecordsWithConfluentsClient(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	python, registry, kafka := testenv.Cached(t, "confluent-kafka/bin/python3"), testenv.StartApicurio(t), testenv.StartKafka(t)
	peer := func(step string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), python, "-B", "testdata/avro_peer.py", step, registry.URL(), kafka.Addr()).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", step, err, out)
		}
	}
	const order = `{"at":"2026-03-01T10:00:02.123456Z","day":"2026-03-01","id":"0190c8e2-0000-7000-8000-00000000000a",` +
		`"items":[{"count":9007199254740993,"price":-59.90}],"note":"Zoë 🚚","seal":"AP8=","state":"PAID"}`
	w := newAvroWorld(t, kafka.Addr(), fmt.Sprintf("{url: %q}", registry.URL()))
	clitest.Contains(t, clitest.Fails(t, w.env, "doctor"), `subject "orders-value": not registered`)
	peer("register")
	w.write(t, strings.Replace(order, `,"state":"PAID"`, "", 1))
	clitest.Must(t, w.env, "relay", "--once")
	peer("exchange")
	for _, got := range w.handler.await(t, w.consume(t), 2) {
		got.expect(t, order, "content-type", "application/json", "ce-type", "PAID")
	}
	testutil.Must(t, schemaregistry.CheckAccess(t.Context(), config.Registry{URL: registry.URL()}))
}
