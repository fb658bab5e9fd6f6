package webhook

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/protocol/headercopy"
	"github.com/postrider/postrider/internal/protocol/webhooksig"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// headerEncoded names the writer's headers whose values stand percent-encoded.
const headerEncoded = "Postrider-Encoded"

// patient is the size from which a request asks before it sends its body. A server
// that refuses a long one on sight closes the connection, and its answer is lost
// with that.
const patient = 1 << 20

// request spells an event. Timestamp and signature are those of this moment, over
// the bytes that are sent.
func (c *call) request(ctx context.Context, t *target, e *relay.Event, secrets [][]byte) (*http.Request, *body, error) {
	if err := endpoint.TLS(c.Broker.cfg.TLS).RefusePlain(t.url.Scheme == "https", "tls", "https"); err != nil {
		return nil, nil, relay.Unavailable(err)
	}
	h, err := header(e)
	if err != nil {
		return nil, nil, relay.Permanent(err)
	}
	if t.user != nil || t.token != "" {
		if h["Authorization"] != nil {
			return nil, nil, relay.Permanent(errors.New("header authorization: set by the broker itself"))
		}
	}
	r := (&http.Request{
		Method: http.MethodPost, URL: t.url, Host: t.url.Host, Header: h,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Close: t.once,
	}).WithContext(ctx)
	switch {
	case t.user != nil:
		password, _ := t.user.Password()
		r.SetBasicAuth(t.user.Username(), password)
	case t.token != "":
		h.Set("Authorization", "Bearer "+t.token)
	}
	id, timestamp := webhooksig.ID(e.Identity), strconv.FormatInt(c.now().Unix(), 10)
	h[webhooksig.HeaderID], h[webhooksig.HeaderTimestamp] = []string{id}, []string{timestamp}
	if len(secrets) > 0 {
		h[webhooksig.HeaderSignature] = []string{webhooksig.Sign(secrets, id, timestamp, e.Payload)}
	}
	if h["User-Agent"] == nil {
		h["User-Agent"] = []string{"postrider"}
	}
	if len(e.Payload) == 0 {
		r.Body = http.NoBody
		return r, new(body), nil
	}
	if len(e.Payload) >= patient {
		h.Set("Expect", "100-continue")
	}
	b := &body{payload: e.Payload}
	r.ContentLength = int64(len(e.Payload))
	r.Body = b.reader()
	// For a request of which not a byte was written, since the server had just
	// closed the idle connection that it was to use.
	r.GetBody = func() (io.ReadCloser, error) { return b.reader(), nil }
	return r, b, nil
}

// header spells an event's headers. HTTP's names know no case, so two that differ
// in nothing else are one.
func header(e *relay.Event) (http.Header, error) {
	h := make(http.Header, len(e.Headers)+8)
	values := make([]string, 0, len(e.Headers)+1) // one allocation for all
	var encoded []string
	set := func(name, value string, attribute bool) {
		if attribute || !carries(value) {
			if value = wire.EncodeValue(value); !attribute {
				encoded = append(encoded, strings.ToLower(name))
			}
		}
		values = append(values, value)
		h[name] = slices.Clip(values[len(values)-1:])
	}
	for name, value := range e.Headers {
		canonical, err := checkName(name)
		if err != nil {
			return nil, err
		}
		if h[canonical] != nil {
			return nil, fmt.Errorf("header %q: there twice, since HTTP's names know no case", name)
		}
		set(canonical, value, wire.IsAttribute(name))
	}
	if e.ContentType != "" {
		set("Content-Type", e.ContentType, false)
	}
	addCopies(h, e)
	if len(encoded) > 0 {
		slices.Sort(encoded)
		h[headerEncoded] = []string{strings.Join(encoded, ",")}
	}
	return h, nil
}

// Many servers accept 8 KiB of headers. The copies should not be what makes a request too large, so
// they get what the event's headers leave of usualHeaderBytes, but at least leastCopyBytes.
const (
	usualHeaderBytes = 6 << 10
	leastCopyBytes   = 1 << 10
)

var headerCopies = http.CanonicalHeaderKey(headercopy.Name)

// addCopies repeats the headers that servers drop for their names.
func addCopies(h http.Header, e *relay.Event) {
	delete(h, headerCopies) // those of another event, which a handler has passed on
	if !headercopy.Needed(e.Headers) {
		return
	}
	_, total := largestHeader(h)
	if copies := headercopy.Pack(e.Headers, max(usualHeaderBytes-total, leastCopyBytes)); copies != "" {
		h[headerCopies] = []string{copies}
	}
}

// largestHeader returns the name of the longest header except the copies, and the bytes of all.
func largestHeader(h http.Header) (largest string, total int) {
	most := 0
	for name, values := range h {
		size := len(name) + len(": \r\n") + len(values[0])
		total += size
		if size > most && name != headerCopies {
			largest, most = name, size
		}
	}
	return largest, total
}

// explainTooLarge adds to the answer 431 what the request had.
func explainTooLarge(err error, h http.Header) error {
	name, total := largestHeader(h)
	return relay.Hint(fmt.Errorf("%w: its %d headers have %d bytes, and the largest is %q with %d", err, len(h), total, strings.ToLower(name), len(h[name][0])),
		"raise the receiver's limit for headers and retry the event, or move that value into the payload")
}

// commands are headers by which client and server steer the connection, and those
// that this package sets.
var commands = map[string]bool{
	"Connection": true, "Content-Length": true, "Expect": true, "Host": true, "Http2-Settings": true,
	"Keep-Alive": true, "Proxy-Authenticate": true, "Proxy-Authorization": true, "Proxy-Connection": true,
	"Te": true, "Trailer": true, "Transfer-Encoding": true, "Upgrade": true,
	webhooksig.HeaderID: true, webhooksig.HeaderTimestamp: true, webhooksig.HeaderSignature: true, headerEncoded: true,
}

// usualNames are those that nearly every event has.
var usualNames = map[string]string{
	"ce-specversion": "Ce-Specversion", "ce-id": "Ce-Id", "ce-source": "Ce-Source",
	"ce-type": "Ce-Type", "ce-subject": "Ce-Subject", "ce-time": "Ce-Time",
}

// checkName returns the name as Go's HTTP client wants it.
func checkName(name string) (string, error) {
	if canonical, ok := usualNames[name]; ok {
		return canonical, nil
	}
	for i := range len(name) {
		if !tokenByte[name[i]] {
			return "", fmt.Errorf("header %q: not a name that HTTP carries", name)
		}
	}
	canonical := http.CanonicalHeaderKey(name)
	switch {
	case name == "":
		return "", errors.New("a header without a name")
	case commands[canonical]:
		return "", fmt.Errorf("header %q: set by the connection or the broker itself", name)
	case canonical == "Idempotency-Key", canonical == "X-Idempotency-Key":
		// Go's client sends requests that have these names again by itself, whatever
		// became of the first. In small letters it does not know them.
		return strings.ToLower(name), nil
	}
	return canonical, nil
}

// carries reports whether a value arrives everywhere as it is: printable ASCII
// without blanks at its ends.
func carries(value string) bool {
	for i := range len(value) {
		if c := value[i]; c < ' ' || c > '~' || c == ' ' && (i == 0 || i == len(value)-1) {
			return false
		}
	}
	return true
}

// tokenByte is RFC 9110's tchar.
var tokenByte = func() (t [256]bool) {
	for _, c := range "!#$%&'*+-.^_`|~0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ" {
		t[c] = true
	}
	return t
}()

// body lends a payload to the HTTP client, which may read on for a while after it
// has returned. What is not read by then is never sent: the request stays half, and
// no server takes half a one.
type body struct {
	mu      sync.Mutex
	payload []byte
}

// short is the size up to which a payload usually fits into the client's write buffer, behind
// the headers.
const short = 3 << 10

// reader returns a copy of a short payload, because the client sends the headers and the body in
// one write only if it knows the reader's type. Such a request has no half to hold back: when its
// context ends, the client closes its connection or its stream.
func (b *body) reader() io.ReadCloser {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n := len(b.payload); n > 0 && n <= short {
		return io.NopCloser(bytes.NewReader(bytes.Clone(b.payload)))
	}
	return &reader{of: b, size: len(b.payload)}
}

// end takes the payload back.
func (b *body) end() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.payload = nil
}

type reader struct {
	of       *body
	at, size int
}

var errEnded = errors.New("the call has ended")

func (r *reader) Read(p []byte) (int, error) {
	r.of.mu.Lock()
	defer r.of.mu.Unlock()
	if r.at == r.size {
		return 0, io.EOF
	}
	if r.of.payload == nil {
		return 0, errEnded
	}
	n := copy(p, r.of.payload[r.at:])
	r.at += n
	return n, nil
}

func (r *reader) Close() error { return nil }

// ID gives the event's identity back. It stays the same however often the event is
// sent: consumers' inboxes work on it.
func ID(h http.Header) string { return wire.DecodeValue(h.Get(webhooksig.HeaderID)) }

// Headers gives a request's headers back as the relay was given them, under names in
// small letters, since HTTP's names know no case: values decoded, attributes under
// "ce-", without what the broker and the connection added. For consumers.
func Headers(h http.Header) map[string]string {
	headers, _ := wire.Restore(own(h))
	headercopy.Unpack(headers)
	return headers
}

// ContentType gives a request's content type back; "" for a tombstone.
func ContentType(h http.Header) string {
	_, contentType := wire.Restore(own(h))
	return contentType
}

// own ranges over what the broker set of the event.
func own(h http.Header) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for name, values := range h {
			switch {
			case len(values) == 0, commands[name] && name != headerEncoded,
				name == "Authorization", name == "User-Agent", name == "Accept-Encoding":
				continue
			}
			if !yield(strings.ToLower(name), values[0]) {
				return
			}
		}
	}
}
