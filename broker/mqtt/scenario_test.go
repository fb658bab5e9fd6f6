package mqtt_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/mqtt"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/wire"
)

func event(id, name string, payload []byte) relay.Event {
	return adaptertest.Event(id, "", name, payload)
}

var publishOne = adaptertest.PublishOne

// startRelay runs a relay on a database in memory until the test ends.
func startRelay(t testing.TB, b relay.Broker, route relay.Route) *memory.Store {
	t.Helper()
	db := memory.New(memory.Config{Name: "db"})
	adaptertest.RunRelay(t, db, b, adaptertest.PatientConfig(route))
	return db
}

func insert(db *memory.Store, topic string, n int) {
	for i := range n {
		db.Insert(relay.Row{Key: relay.Key{Topic: topic, Key: "key-" + strconv.Itoa(i%10)}, Payload: []byte(strconv.Itoa(i))})
	}
}

// patience is how long a test waits for what must come.
const patience = adaptertest.Patience

// TestS71_OnlyAPUBACKDelivers: with the server away, and with one whose acks are
// lost, every event stays pending.
func TestS71_OnlyAPUBACKDelivers(t *testing.T) {
	t.Parallel()
	server := testenv.StartMosquitto(t, testenv.MosquittoConfig{})
	proxy := testenv.Proxy(t, server.Addr())
	proxy.Refuse()
	b := newBroker(t, mqtt.Config{AcceptDrops: true, URL: proxy.URL(t, server.URL())})
	db := startRelay(t, b, relay.Route{})
	insert(db, "s71", 100)
	adaptertest.WaitFor(t, "the relay has tried", func() bool { return publishOne(t, b, event("probe", "probe", nil)) != nil })
	time.Sleep(300 * time.Millisecond) // more tries
	if n := len(db.Pending()); n != 100 {
		t.Errorf("%d of 100 events pending without a server", n)
	}
	proxy.Resume()
	adaptertest.WaitFor(t, "all delivered", func() bool { return len(db.Delivered()) == 100 })

	proxy.DropReplies()
	insert(db, "s71", 10)
	time.Sleep(300 * time.Millisecond)
	if n := len(db.Pending()); n != 10 {
		t.Errorf("%d of 10 events pending without acks", n)
	}
	proxy.Resume()
	adaptertest.WaitFor(t, "all delivered", func() bool { return len(db.Delivered()) == 110 })
}

// TestS75_WrongLoginCountsNothing: a rotated password makes no dead letter, and no
// storm of connections, however many topics wait.
func TestS75_WrongLoginCountsNothing(t *testing.T) {
	t.Parallel()
	server := testenv.StartMosquitto(t, testenv.MosquittoConfig{User: "u", Password: "new"})
	file := filepath.Join(t.TempDir(), "password")
	adaptertest.WriteFile(t, file, "old\n")
	b := newBroker(t, mqtt.Config{AcceptDrops: true, URL: "mqtt://u@" + server.Addr(), PasswordFile: file})
	if err := publishOne(t, b, event("e", "s75", nil)); !relay.IsUnavailable(err) || relay.HintOf(err) == "" {
		t.Errorf("wrong password: %v (hint %q), want unavailable with a hint", err, relay.HintOf(err))
	}
	start := time.Now()
	db := startRelay(t, b, relay.Route{MaxAttempts: 5, OnFailure: relay.OnFailureDeadLetter})
	for i := range 20 {
		insert(db, "s75-"+strconv.Itoa(i), 50)
	}
	tries := func() int {
		text, err := os.ReadFile(server.LogFile())
		testutil.Must(t, err)
		return bytes.Count(text, []byte("New connection from"))
	}
	adaptertest.WaitFor(t, "eight tries", func() bool { return tries() >= 8 })
	// At the longest pause there are two tries a second at most.
	if n, most := tries(), 10+int(2*time.Since(start).Seconds()); n > most {
		t.Errorf("%d connections in %s, want %d at most", n, time.Since(start), most)
	}
	if n := len(db.Pending()); n != 1000 {
		t.Errorf("%d of 1,000 events pending", n)
	}
	adaptertest.WriteFile(t, file, "new\n")
	adaptertest.WaitFor(t, "all delivered", func() bool { return len(db.Delivered()) == 1000 })
	if n := len(db.Dead()); n != 0 {
		t.Errorf("%d dead letters", n)
	}
}

// TestS85_TopicNames: whatever a key holds, its event ends on the encoded name or
// is refused for good, and the connection stays up.
func TestS85_TopicNames(t *testing.T) {
	t.Parallel()
	server := testenv.StartMosquitto(t, testenv.MosquittoConfig{})
	all, system := subscribe(t, server.URL(), "#"), subscribe(t, server.URL(), "$JS/#")
	b := newBroker(t, mqtt.Config{URL: server.URL()})
	keys := []string{
		" ", "\t", "\r", "\n", "*", ">", "#", "+", "/", ".", "", "..", "a b", "a/b", "%", "ü", "\xff", "a\x00b", "\u0085", "\ufffe",
		strings.Repeat("k", 1024), strings.Repeat("#", 64<<10), "$JS", "$JS.x", "$SYS", "$SYS/x", "$share", "\x00", "orders",
	}
	want := map[string]string{}
	for _, text := range []string{"orders/{key}", "{key}"} {
		tmpl, err := wire.ParseTemplate(text)
		testutil.Must(t, err)
		for i, key := range keys {
			name, err := tmpl.Expand(&wire.Event{Key: key}, b)
			testutil.Must(t, err)
			e := event(text+strconv.Itoa(i), name, []byte(key))
			switch err := publishOne(t, b, e); {
			case err == nil:
				want[e.Identity] = name
			case len(key) <= 1024 || !relay.IsPermanent(err):
				t.Errorf("key %.20q: %v", key, err)
			}
		}
	}
	for _, name := range []string{"", "#", "a/#", "a+", "+/a", "a\x00", "a\nb", "\xff", "$SYS/x", "$SYS", "$share/g/x", "$CONTROL/dynamic-security/v1"} {
		if err := publishOne(t, b, event("bad", name, nil)); !relay.IsPermanent(err) {
			t.Errorf("topic name %q: %v, want permanent", name, err)
		}
	}
	for _, m := range all.messages(t) {
		id := mqtt.Headers(m.Properties)["id"]
		if m.Topic != want[id] {
			t.Errorf("event %s on %q, want %q", id, m.Topic, want[id])
		}
		delete(want, id)
		if key := mqtt.UnescapeToken(m.Topic[strings.LastIndexByte(m.Topic, '/')+1:]); key != string(m.Payload) {
			t.Errorf("topic name %q gives the key %q, want %q", m.Topic, key, m.Payload)
		}
	}
	if len(want) > 0 {
		t.Errorf("missing: %q", want)
	}
	if got := system.messages(t); len(got) > 0 {
		t.Errorf("published on a name of the server: %q", got[0].Topic)
	}
	if n := connections(t, server); n != 3 {
		t.Errorf("%d connections, want the broker's one and two readers", n)
	}
}

// TestS90_OversizedEvent: what the server would end the connection for is a dead
// letter, its neighbours pass, and there is one connection.
func TestS90_OversizedEvent(t *testing.T) {
	t.Parallel()
	server := testenv.StartMosquitto(t, testenv.MosquittoConfig{MaxPacketSize: 64 << 10})
	b := newBroker(t, mqtt.Config{AcceptDrops: true, URL: server.URL()})
	db := startRelay(t, b, relay.Route{OnFailure: relay.OnFailureDeadLetter})
	for _, size := range []int{10, 100 << 10, 10} {
		db.Insert(relay.Row{Key: relay.Key{Topic: "s90", Key: "k"}, Payload: make([]byte, size)})
	}
	adaptertest.WaitFor(t, "two delivered, one dead", func() bool { return len(db.Delivered()) == 2 && len(db.Dead()) == 1 })
	if n := connections(t, server); n != 1 {
		t.Errorf("%d connections, want 1", n)
	}
}

// TestS90_ExactLimit: the size is that of the packet on the wire, to the byte.
func TestS90_ExactLimit(t *testing.T) {
	t.Parallel()
	const limit = 20_000 // where lengths have one byte, and three
	server := testenv.StartMosquitto(t, testenv.MosquittoConfig{MaxPacketSize: limit})
	b := newBroker(t, mqtt.Config{AcceptDrops: true, URL: server.URL(), MessageExpiry: time.Hour})
	accepted := 0
	for size := limit - 100; size <= limit; size++ {
		switch err := publishOne(t, b, event("e", "s90", make([]byte, size))); {
		case err == nil:
			accepted++
		case !relay.IsPermanent(err) || relay.HintOf(err) == "":
			t.Fatalf("%d bytes: %v, want permanent with a hint", size, err)
		}
	}
	const around = 1 + 3 + 2 + len("s90") + 2 + 1 + // header, topic, packet identifier, length of the properties
		1 + 2 + len("id") + 2 + len("e") + 1 + 2 + len("text/plain") + 1 + 4
	if want := 100 - around + 1; accepted != want {
		t.Errorf("%d sizes accepted, want %d", accepted, want)
	}
	if n := connections(t, server); n != 1 {
		t.Errorf("%d connections, want 1: the server ended one", n)
	}
}

// connections counts how many the server has accepted as clients.
func connections(t testing.TB, s *testenv.MosquittoServer) int {
	t.Helper()
	text, err := os.ReadFile(s.LogFile())
	testutil.Must(t, err)
	return bytes.Count(text, []byte("New client connected from"))
}

// TestConnect_Unanswered: a server that answers pings and acknowledges nothing is
// left by itself for another connection, long before it owes all that it may.
func TestConnect_Unanswered(t *testing.T) {
	t.Parallel()
	server := testenv.Mosquitto(t)
	proxy := testenv.Proxy(t, server.Addr())
	b := newBroker(t, mqtt.Config{AcceptDrops: true, URL: proxy.URL(t, server.URL()), KeepAlive: time.Second})
	accepted := func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		return b.Publish(ctx, []relay.Event{event("e", "unanswered", nil)})[0] == nil
	}
	adaptertest.WaitFor(t, "an event is accepted", accepted)
	const pingResp = 0xd0
	proxy.Mute(func(reply []byte) bool { return reply[0] == pingResp && len(reply) == 2 })
	adaptertest.WaitFor(t, "an event is accepted on another connection", accepted)
}
