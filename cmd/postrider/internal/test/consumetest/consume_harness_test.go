package consumetest

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// inflow is a JetStream stream of one test.
type inflow struct {
	js          jetstream.JetStream
	stream, url string
}

func newInflow(t testing.TB) inflow {
	t.Helper()
	server, name := testenv.NATS(t), rand.Text()
	conn, err := natsgo.Connect(server.URL())
	testutil.Must(t, err)
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	testutil.Must(t, err)
	_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}})
	testutil.Must(t, err)
	return inflow{js: js, stream: name, url: server.URL() + "?stream=" + name}
}

// publish sends a message whose headers are pairs of a name and a value.
func (in inflow) publish(t testing.TB, subject, payload string, headers ...string) {
	t.Helper()
	m := natsgo.NewMsg(in.stream + "." + subject)
	m.Data = []byte(payload)
	for pair := range slices.Chunk(headers, 2) {
		m.Header.Set(pair[0], pair[1])
	}
	_, err := in.js.PublishMsg(t.Context(), m)
	testutil.Must(t, err)
}

// send publishes an event on a subject of its own.
func (in inflow) send(t testing.TB, id, key, payload string, headers ...string) {
	t.Helper()
	in.publish(t, id, payload, append([]string{"ce-specversion", "1.0", "ce-id", id, "ce-source", "urn:shop", "ce-type", "placed", "ce-subject", key}, headers...)...)
}

// recordingHandler records the requests that it accepts.
type recordingHandler struct {
	url      string
	mu       sync.Mutex
	accepted []handledRequest
}

type handledRequest struct {
	http.Header
	body string
}

func newRecordingHandler(t *testing.T, status func(body string) int) *recordingHandler {
	h := &recordingHandler{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost { // the check at the start
			return
		}
		body, _ := io.ReadAll(r.Body)
		h.mu.Lock()
		defer h.mu.Unlock()
		code := status(string(body))
		if code == neverRetry {
			code = http.StatusRequestEntityTooLarge
			w.Header().Set("Postrider-Retry", "never")
		}
		if w.WriteHeader(code); code == http.StatusOK {
			h.accepted = append(h.accepted, handledRequest{r.Header, string(body)})
		}
	}))
	t.Cleanup(server.Close)
	h.url = server.URL + "/events"
	return h
}

// neverRetry stands for the answer with which a handler refuses an event for good.
const neverRetry = -1

func acceptAll(string) int { return http.StatusOK }

// await returns the accepted requests once there are at least n.
func (h *recordingHandler) await(t *testing.T, r clitest.Running, n int) (all []handledRequest) {
	t.Helper()
	clitest.Eventually(t, func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		all = slices.Clone(h.accepted)
		return len(all) >= n
	}, func() string { return fmt.Sprintf("%d of %d requests\n%s", len(all), n, r.Errors) })
	return all
}

// bodies returns those of the requests that it has accepted so far.
func (h *recordingHandler) bodies() (all []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.accepted {
		all = append(all, r.body)
	}
	return all
}

// expect checks the body, and pairs of a header's name and value.
func (r handledRequest) expect(t *testing.T, body string, headers ...string) {
	t.Helper()
	if r.body != body {
		t.Errorf("body %q, want %q", r.body, body)
	}
	for pair := range slices.Chunk(headers, 2) {
		if got := r.Get(pair[0]); got != pair[1] {
			t.Errorf("%s is %q, want %q", pair[0], got, pair[1])
		}
	}
}

func startConsumer(t *testing.T, env []string, name, from, to string, flags ...string) clitest.Running {
	t.Helper()
	r := clitest.StartCommand(t, env, append([]string{"consume", "--migrate", "--name", name, "--from", from, "--to", to}, flags...)...)
	r.WaitFor(t, "consumer started")
	return r
}

// eachIntake runs a test on the migrated tables of the consumer "billing", in each kind of database.
// CI runs it on SQLite and on the servers that inCI names.
func eachIntake(t *testing.T, inCI string, test func(t *testing.T, env []string, table dbapi.Intake)) {
	run := func(t *testing.T, d clitest.Database) { test(t, d.Env(), openIntake(t, d)) }
	clitest.EachKindWith(t, inCI, run)
	t.Run("mongodb", func(t *testing.T) {
		if !strings.Contains(inCI, "mongodb") {
			tier.Full(t)
		}
		t.Parallel()
		run(t, clitest.Database{URL: testenv.MongoDB(t).Database(t)})
	})
}

func openIntake(t *testing.T, d clitest.Database) dbapi.Intake {
	t.Helper()
	clitest.Must(t, d.Env(), "migrate", "up", "--consumer", "billing")
	plugin, err := plugins.DatabaseOf(d.URL)
	testutil.Must(t, err)
	cfg := config.Database{URL: d.URL, Prefix: "consume_billing"}
	table, err := plugin.OpenIntake(cfg, plugins.OpenOptions{Names: plugins.NamesOf(cfg)})
	testutil.Must(t, err)
	t.Cleanup(func() { table.Close() })
	return table
}

// consumerFile returns a configuration file with settings for the consumer "billing".
func consumerFile(t *testing.T, settings string) string {
	return clitest.PutFile(t, t.TempDir(), "postrider.yaml", "consumers: [{name: billing, "+settings+"}]\n")
}

func closeSource(source consumer.Client) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	source.Close(ctx) //nolint:errcheck // the broker redelivers what was not acknowledged
}
