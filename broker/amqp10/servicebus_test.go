package amqp10_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/broker/amqp10"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/internal/errclass"
	"github.com/postrider/postrider/internal/test/servicebustest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

func order(id, key string) relay.Event { return adaptertest.Event(id, key, "orders", []byte(id)) }

func busBroker(t *testing.T, bus *servicebustest.Server, fields string) *amqp10.Broker {
	return newBroker(t, amqp10.Config{URL: bus.ConnectionString(bus.Addr()) + ";" + fields})
}

// wantClass checks the class of a result, and that its text or hint has the words.
func wantClass(t *testing.T, err error, class errclass.Class, words string) {
	t.Helper()
	if errclass.Of(err) != class || !strings.Contains(fmt.Sprint(err)+" "+relay.HintOf(err), words) {
		t.Errorf("%s: %v (hint: %s), want %s with %q", errclass.Of(err), err, relay.HintOf(err), class, words)
	}
}

func TestServiceBus_AcceptsEachKindOfCredentials(t *testing.T) {
	t.Parallel()
	bus := newBus(t, servicebustest.Config{TLS: true, Entra: func(token string) time.Time {
		return map[string]time.Time{"good": time.Now().Add(time.Hour)}[token]
	}})
	endpoint, portal := "Endpoint=sb://"+bus.Addr()+"/;", bus.ConnectionString(bus.Addr())
	signed := func(path string, life time.Duration) amqp10.Config {
		return amqp10.Config{URL: endpoint + "SharedAccessSignature=" + servicebustest.Signature("https://"+bus.Addr()+path, time.Now().Add(life))}
	}
	entra := func(token string, err error) amqp10.Config {
		return amqp10.Config{URL: "sb://" + bus.Addr(), Token: func(context.Context) (string, time.Time, error) {
			return token, time.Now().Add(time.Hour), err
		}}
	}
	for name, c := range map[string]struct {
		cfg     amqp10.Config
		refusal string
	}{
		"key":                {amqp10.Config{URL: portal}, ""},
		"key of the entity":  {amqp10.Config{URL: portal + ";EntityPath=Orders"}, ""},
		"url_file":           {amqp10.Config{URLFile: adaptertest.TempFile(t, portal+"\n")}, ""},
		"password_file":      {amqp10.Config{URL: "sb://" + servicebustest.Policy + "@" + bus.Addr(), PasswordFile: adaptertest.TempFile(t, servicebustest.Key)}, ""},
		"signature":          {signed("/orders", time.Hour), ""},
		"Entra ID":           {entra("good", nil), ""},
		"another entity":     {amqp10.Config{URL: portal + ";EntityPath=invoices"}, `only for "invoices"`},
		"wrong key":          {amqp10.Config{URL: portal + "x"}, "check the credentials"},
		"expired signature":  {signed("/orders", -time.Hour), "status 401"},
		"foreign signature":  {signed("/invoices", time.Hour), "status 401"},
		"wrong token":        {entra("bad", nil), "Data Sender"},
		"no token to be had": {entra("", errors.New("no identity")), "no identity"},
	} {
		t.Run(name, func(t *testing.T) {
			c.cfg.TLS.CAFile = bus.CAFile
			err := adaptertest.PublishOne(t, newBroker(t, c.cfg), order(name, "k"))
			if c.refusal == "" {
				testutil.Must(t, err)
			} else if wantClass(t, err, errclass.Unavailable, c.refusal); strings.Contains(fmt.Sprint(err), servicebustest.Key) {
				t.Errorf("%v shows the key", err)
			}
		})
	}
	if got := len(bus.Messages("orders")); got != 6 {
		t.Errorf("%d messages, want one for each valid login", got)
	}
	wantClass(t, adaptertest.PublishOne(t, newBroker(t, amqp10.Config{URL: portal}), order("e", "k")), errclass.Unavailable, "ca_file")
}

// The link outlives its first token, although one attempt at renewal fails.
func TestServiceBus_RenewsATokenBeforeItExpires(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	bus := newBus(t, servicebustest.Config{TLS: true, Entra: func(token string) time.Time {
		expires, _ := time.Parse(time.RFC3339Nano, token)
		return expires
	}})
	var calls atomic.Int32
	var first atomic.Pointer[time.Time]
	b := newBroker(t, amqp10.Config{URL: "sb://" + bus.Addr(), TLS: amqp10.TLS{CAFile: bus.CAFile}, Token: func(context.Context) (string, time.Time, error) {
		expires := time.Now().Add(time.Hour)
		switch calls.Add(1) {
		case 1:
			expires = time.Now().Add(16 * time.Second)
			first.Store(&expires)
		case 2:
			return "", time.Time{}, errors.New("try again")
		}
		return expires.Format(time.RFC3339Nano), expires, nil
	}})
	testutil.Must(t, adaptertest.PublishOne(t, b, order("1", "k")))
	adaptertest.WaitFor(t, "the first token has expired", func() bool { return time.Since(*first.Load()) > 100*time.Millisecond })
	testutil.Must(t, adaptertest.PublishOne(t, b, order("2", "k")))
	if links, tokens := bus.Count("attach"), bus.Count("put-token"); links != 1 || tokens != 2 {
		t.Errorf("%d links and %d tokens, want 1 and 2", links, tokens)
	}
}

// Each token takes until the call that asked for it has given up.
func TestServiceBus_ATokenMayTakeLongerThanACall(t *testing.T) {
	t.Parallel()
	bus := newBus(t, servicebustest.Config{TLS: true, Entra: func(string) time.Time { return time.Now().Add(time.Hour) }})
	asked := make(chan chan struct{})
	b := newBroker(t, amqp10.Config{URL: "sb://" + bus.Addr(), TLS: amqp10.TLS{CAFile: bus.CAFile}, Token: func(context.Context) (string, time.Time, error) {
		gaveUp := make(chan struct{})
		asked <- gaveUp
		<-gaveUp
		return "token", time.Now().Add(time.Hour), nil
	}})
	adaptertest.WaitFor(t, "a call finds the link of an earlier one", func() bool {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		result := make(chan error)
		go func() { result <- b.Publish(ctx, []relay.Event{order("1", "k")})[0] }()
		select {
		case err := <-result:
			return err == nil
		case gaveUp := <-asked:
			defer close(gaveUp)
			cancel()
			return <-result == nil
		}
	})
}

func TestServiceBus_SessionAndMessageIDs(t *testing.T) {
	t.Parallel()
	bus := newBus(t, servicebustest.Config{})
	longest := strings.Repeat("k", 128)
	replay := order("1", "k")
	replay.DedupID = "1#1"
	events := []relay.Event{
		order("1", "k"), order("1", "k"), replay, order("2", longest), order("3", longest+"a"), order("4", longest+"b"),
		order("5", longest+"a"), order("6", "\xff"), order(longest+"id", ""),
	}
	b := busBroker(t, bus, "")
	for _, e := range events {
		testutil.Must(t, adaptertest.PublishOne(t, b, e))
	}
	var ids, sessions []string
	for _, m := range bus.Messages("orders") {
		ids, sessions = append(ids, m.Properties.MessageID.(string)), append(sessions, *m.Properties.GroupID)
		if !m.Header.Durable || m.ApplicationProperties["cloudEvents_id"] == nil {
			t.Errorf("message %v: header %+v, properties %v", m.Properties.MessageID, m.Header, m.ApplicationProperties)
		}
	}
	if len(ids) != 8 || strings.Join(ids[:7], " ") != "1 1#1 2 3 4 5 6" {
		t.Fatalf("message ids %q: want the duplicate dropped and the replay kept", ids)
	}
	const hashOfFF = "a8100ae6aa1940d0b663bb31cd466142ebbdbd5187131b92d93818987832eb89"
	if sessions[0] != "k" || sessions[2] != longest || sessions[3] != sessions[5] || sessions[3] == sessions[4] || sessions[6] != hashOfFF || sessions[7] != ids[7] {
		t.Errorf("session ids %q", sessions)
	}
}

func TestServiceBus_RefusesWhatItCannotCarry(t *testing.T) {
	t.Parallel()
	bus := newBus(t, servicebustest.Config{})
	b, half := busBroker(t, bus, ""), strings.Repeat("v", 32<<10)
	headers := func(h map[string]string) func(*relay.Event) { return func(e *relay.Event) { e.Headers = h } }
	to := func(name string) func(*relay.Event) { return func(e *relay.Event) { e.Destination = name } }
	for words, spoil := range map[string]func(*relay.Event){
		"exceeds 262144 bytes":    func(e *relay.Event) { e.Payload = make([]byte, servicebustest.MaxMessageBytes) },
		"must be ASCII":           func(e *relay.Event) { e.ContentType = "text/ü" },
		"Service Bus takes 32768": headers(map[string]string{"a": half + "v"}),
		"Service Bus takes 65536": headers(map[string]string{"a": half, "b": half}),
		"another letter case":     headers(map[string]string{"a": "1", "A": "2"}),
		"value is not UTF-8":      headers(map[string]string{"a": "\xff"}),
		"header name":             headers(map[string]string{"": "1"}),
		"as a command":            headers(map[string]string{"_AMQ_LVQ_NAME": "1"}),
		"place of an attribute":   headers(map[string]string{"cloudEvents:id": "1"}),
		"belongs to the server":   to("$cbs"),
		"would take a message":    to("orders/$management"),
		"at most 260":             to(b.EscapeToken("a b")),
		"1 to 1000 bytes":         to(""),
	} {
		e := order("bad", "k")
		spoil(&e)
		errs := b.Publish(t.Context(), []relay.Event{e, order("later", "k"), order(words, "other")})
		if wantClass(t, errs[0], errclass.Permanent, words); !errors.Is(errs[1], relay.ErrHeld) || errs[2] != nil {
			t.Errorf("%s: its key's next event: %v; another key's: %v", words, errs[1], errs[2])
		}
	}
}

// Each failure hits the second of three events of one key.
func TestErrorCodes(t *testing.T) {
	t.Parallel()
	type answer = servicebustest.Answer
	for _, c := range []struct {
		answer answer
		class  errclass.Class
		delay  time.Duration
	}{
		{answer{Released: true}, errclass.Unavailable, 0},
		{answer{Modified: true}, errclass.Unavailable, 0},
		{answer{Condition: "com.microsoft:server-busy"}, errclass.Unavailable, 2 * time.Second},
		{answer{Condition: "com.microsoft:entity-disabled"}, errclass.Unavailable, 0},
		{answer{Condition: "com.microsoft:timeout"}, errclass.Unknown, 0},
		{answer{Condition: "com.microsoft:operation-cancelled"}, errclass.Unknown, 0},
		{answer{Condition: "com.microsoft:argument-error"}, errclass.Rejected, 0},
		{answer{Condition: "com.microsoft:argument-out-of-range"}, errclass.Rejected, 0},
		{answer{Condition: "amqp:resource-limit-exceeded"}, errclass.Unavailable, 0},
		{answer{Condition: "amqp:unauthorized-access"}, errclass.Unavailable, 0},
		{answer{Condition: "amqp:not-found"}, errclass.Unavailable, 0},
		{answer{Condition: "amqp:not-allowed"}, errclass.Unavailable, 0},
		{answer{Condition: "amqp:internal-error"}, errclass.Unavailable, 0},
		{answer{Condition: "amqp:decode-error"}, errclass.Rejected, 0},
		{answer{Condition: "amqp:invalid-field"}, errclass.Rejected, 0},
		{answer{Condition: "amqp:link:message-size-exceeded"}, errclass.Permanent, 0},
		{answer{Condition: "failed"}, errclass.Unavailable, 0},
		{answer{Condition: "org.example:new"}, errclass.Unavailable, 0},
		{answer{Detach: true, Condition: "amqp:link:detach-forced"}, errclass.Unknown, 0},
		{answer{Detach: true, Condition: "amqp:resource-deleted"}, errclass.Unavailable, 0},
		{answer{Detach: true, Condition: "com.microsoft:server-busy"}, errclass.Unavailable, 2 * time.Second},
		{answer{Detach: true, Condition: "amqp:link:message-size-exceeded"}, errclass.Permanent, 0},
	} {
		sends := 0
		bus := newBus(t, servicebustest.Config{Intercept: func(step string, _ *amqp.Message) *answer {
			if step == "send" {
				if sends++; sends == 2 {
					return &c.answer
				}
			}
			return nil
		}})
		b, events := busBroker(t, bus, ""), []relay.Event{order("1", "k"), order("2", "k"), order("3", "k")}
		errs := b.Publish(t.Context(), events)
		if errs[0] != nil || errclass.Of(errs[1]) != c.class || relay.RetryDelay(errs[1]) != c.delay || !errors.Is(errs[2], relay.ErrHeld) {
			t.Errorf("%+v: %v, want the second %s", c.answer, errs, c.class)
		}
		testutil.Must(t, errors.Join(b.Publish(t.Context(), events[1:])...))
		var ids []any
		for _, m := range bus.Messages("orders") {
			ids = append(ids, m.Properties.MessageID)
		}
		if fmt.Sprint(ids) != "[1 2 3]" {
			t.Errorf("%+v: the queue holds %v", c.answer, ids)
		}
	}
}

func TestPublish_ADetachWithSeveralInFlightFailsOnlyItsEvent(t *testing.T) {
	t.Parallel()
	detached := false
	bus := newBus(t, servicebustest.Config{Intercept: func(step string, m *amqp.Message) *servicebustest.Answer {
		switch {
		case step != "send":
		case strings.HasSuffix(m.Properties.MessageID.(string), "3"):
			detached = true
			return &servicebustest.Answer{Detach: true, Condition: amqp.ErrCondMessageSizeExceeded}
		case !detached:
			return &servicebustest.Answer{Silent: true}
		}
		return nil
	}})
	var events []relay.Event
	for i := range 40 {
		events = append(events, order(fmt.Sprint(i), fmt.Sprint(i%20)))
	}
	for i, err := range busBroker(t, bus, "").Publish(t.Context(), events) {
		switch i {
		case 3, 13:
			wantClass(t, err, errclass.Permanent, "message-size-exceeded")
		case 23, 33:
			wantClass(t, err, errclass.Unknown, relay.ErrHeld.Error())
		default:
			testutil.Must(t, err)
		}
	}
	if got := len(bus.Messages("orders")); got != 36 {
		t.Errorf("%d messages, want 36", got)
	}
}

func TestPublish_ALostLinkFailsNoUnsentEvent(t *testing.T) {
	t.Parallel()
	bus := newBus(t, servicebustest.Config{Intercept: func(step string, _ *amqp.Message) *servicebustest.Answer {
		if step != "send" {
			return nil
		}
		return &servicebustest.Answer{Detach: true, Condition: amqp.ErrCondDetachForced}
	}})
	b := newBroker(t, amqp10.Config{URL: bus.ConnectionString(bus.Addr()), MaxPending: 1})
	errs := b.Publish(t.Context(), []relay.Event{order("1", "a"), order("2", "b"), order("3", "c")})
	if wantClass(t, errs[0], errclass.Unknown, "detach-forced"); !errors.Is(errs[2], relay.ErrNotSent) {
		t.Errorf("%v, want the last event not sent", errs)
	}
}

func TestPublish_ASilentDestinationDelaysNoOther(t *testing.T) {
	t.Parallel()
	arrived := make(chan struct{})
	bus := newBus(t, servicebustest.Config{Intercept: func(step string, m *amqp.Message) *servicebustest.Answer {
		if step == "send" && m.Properties.MessageID == "stuck" {
			close(arrived)
			return &servicebustest.Answer{Silent: true}
		}
		return nil
	}})
	bus.CreateQueue("invoices", false)
	b, other := busBroker(t, bus, ""), adaptertest.Event("1", "k", "invoices", nil)
	ctx, cancel := context.WithCancel(t.Context())
	stuck := make(chan error)
	go func() { stuck <- b.Publish(ctx, []relay.Event{order("stuck", "k")})[0] }()
	<-arrived
	testutil.Must(t, adaptertest.PublishOne(t, b, other))
	cancel()
	wantClass(t, <-stuck, errclass.Unknown, "canceled")
	testutil.Must(t, adaptertest.PublishOne(t, b, other))
	if links := bus.Count("attach"); links != 2 {
		t.Errorf("%d links, want one for each destination", links)
	}
}

func TestPublish_MoreDestinationsAndKeysThanItKeepsOpen(t *testing.T) {
	t.Parallel()
	bus := newBus(t, servicebustest.Config{})
	var events []relay.Event
	for i := range 100 {
		name := fmt.Sprint("q", i)
		bus.CreateQueue(name, false)
		events = append(events, adaptertest.Event("e", fmt.Sprint(i%10), name, nil))
	}
	b := newBroker(t, amqp10.Config{URL: bus.ConnectionString(bus.Addr()), MaxPending: 3})
	for range 2 {
		testutil.Must(t, errors.Join(b.Publish(t.Context(), events)...))
	}
	if links := bus.Count("attach"); links <= 100 || len(bus.Messages("q99")) != 1 {
		t.Errorf("%d links for two rounds, want some closed in between", links)
	}
}

func TestPublish_AStalledEventFailsNoUnsentEvent(t *testing.T) {
	t.Parallel()
	bus := newBus(t, servicebustest.Config{})
	proxy := testenv.Proxy(t, bus.Addr())
	b := newBroker(t, amqp10.Config{URL: bus.ConnectionString(proxy.Addr()), MaxPending: 1})
	adaptertest.StalledEvent(t, b, order("e", ""), proxy.DropReplies)
}

func TestPublish_AnInternalErrorReplacesTheLinkAndThenTheConnection(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		step, calls        string // x is a call whose step fails
		links, connections int
	}{
		{"send", "x..", 2, 1},
		{"send", "x.x.x.", 4, 1},
		{"send", "xx..", 3, 2},
		{"attach", "xx..", 3, 2},
	} {
		var failing atomic.Bool
		bus := newBus(t, servicebustest.Config{Intercept: func(step string, _ *amqp.Message) *servicebustest.Answer {
			if step == c.step && failing.Load() {
				return &servicebustest.Answer{Condition: amqp.ErrCondInternalError}
			}
			return nil
		}})
		b := busBroker(t, bus, "")
		for i, call := range c.calls {
			failing.Store(call == 'x')
			if err := adaptertest.PublishOne(t, b, order(fmt.Sprint(i), "k")); failing.Load() {
				wantClass(t, err, errclass.Unavailable, "internal-error")
			} else {
				testutil.Must(t, err)
			}
		}
		if links, connections := bus.Count("attach"), bus.Count("connect"); links != c.links || connections != c.connections {
			t.Errorf("%+v: %d links and %d connections", c, links, connections)
		}
	}
}
