package mqtt_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"net"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/mqtt"
)

// reader is subscribed from the test's beginning to its end, past any proxy, and
// over restarts of the server. It reads at QoS 0, by which a server that has no
// limits set writes a message to its subscribers before it acknowledges it.
type reader struct {
	server, filter string

	mu       sync.Mutex
	got      []*paho.Publish
	marks    map[string]bool
	client   *paho.Client // nil while there is none
	changed  chan struct{}
	finished chan struct{}
}

const markTopic = "mark"

func subscribe(t testing.TB, serverURL, filter string) *reader {
	t.Helper()
	r := &reader{server: serverURL, filter: filter, marks: map[string]bool{}, changed: make(chan struct{}), finished: make(chan struct{})}
	ctx, cancel := context.WithCancel(context.Background())
	go r.run(ctx)
	t.Cleanup(func() { cancel(); <-r.finished })
	r.wait(t, func() bool { return r.client != nil })
	return r
}

// run keeps a subscription until ctx ends.
func (r *reader) run(ctx context.Context) {
	defer close(r.finished)
	for ctx.Err() == nil {
		c, lost, err := connect(ctx, r.server, r.receive)
		if err != nil {
			time.Sleep(5 * time.Millisecond)
			continue
		}
		if _, err := c.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: r.filter}, {Topic: markTopic + "/#"}}}); err == nil {
			r.change(func() { r.client = c })
			select {
			case <-lost:
			case <-ctx.Done():
			}
		}
		r.change(func() { r.client = nil })
		_ = c.Disconnect(&paho.Disconnect{})
	}
}

func (r *reader) receive(p *paho.Publish) {
	r.change(func() {
		if id, ok := strings.CutPrefix(p.Topic, markTopic+"/"); ok {
			r.marks[id] = true
		} else {
			r.got = append(r.got, p)
		}
	})
}

func (r *reader) change(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
	close(r.changed)
	r.changed = make(chan struct{})
}

func (r *reader) wait(t testing.TB, until func() bool) {
	t.Helper()
	late := time.After(patience)
	for {
		r.mu.Lock()
		ok, changed := until(), r.changed
		r.mu.Unlock()
		if ok {
			return
		}
		select {
		case <-changed:
		case <-late:
			t.Fatal("the reader waits in vain")
		}
	}
}

// messages returns everything that the server has accepted so far: what it had
// accepted before a mark comes before the mark.
func (r *reader) messages(t testing.TB) []*paho.Publish {
	t.Helper()
	mark := rand.Text()
	r.wait(t, func() bool { return r.client != nil })
	r.mu.Lock()
	c := r.client
	r.mu.Unlock()
	if c == nil {
		return nil // the server restarts; the caller reads again
	}
	if _, err := c.Publish(t.Context(), &paho.Publish{Topic: markTopic + "/" + mark}); err != nil {
		return nil
	}
	r.wait(t, func() bool { return r.marks[mark] || r.client != c })
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]*paho.Publish(nil), r.got...)
}

// connect makes a client of the protocol's own library.
func connect(ctx context.Context, serverURL string, receive func(*paho.Publish)) (c *paho.Client, lost chan struct{}, err error) {
	return connectAs(ctx, serverURL, &paho.Connect{ClientID: "test-" + rand.Text(), CleanStart: true}, receive)
}

func connectAs(ctx context.Context, serverURL string, hello *paho.Connect, receive func(*paho.Publish)) (c *paho.Client, lost chan struct{}, err error) {
	u, err := url.Parse(serverURL)
	if err != nil {
		return nil, nil, err
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", u.Host)
	if err != nil {
		return nil, nil, err
	}
	lost = make(chan struct{})
	end := sync.OnceFunc(func() { close(lost) })
	c = paho.NewClient(paho.ClientConfig{
		Conn: conn, PacketTimeout: time.Minute,
		OnClientError:      func(error) { end() },
		OnServerDisconnect: func(*paho.Disconnect) { end() },
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(p paho.PublishReceived) (bool, error) {
			receive(p.Packet)
			return true, nil
		}},
	})
	hello.KeepAlive = 60
	if u.User != nil {
		password, _ := u.User.Password()
		hello.UsernameFlag, hello.Username, hello.PasswordFlag, hello.Password = true, u.User.Username(), true, []byte(password)
	}
	_, err = c.Connect(ctx, hello)
	return c, lost, err
}

// newBroker gives the server time: on a loaded machine it may not answer within the
// limits that are right in production.
func newBroker(t testing.TB, cfg mqtt.Config) *mqtt.Broker {
	t.Helper()
	cfg.ConnectTimeout, cfg.KeepAlive = time.Minute, cmp.Or(cfg.KeepAlive, time.Minute)
	return adaptertest.Open(t, mqtt.New, cfg)
}
