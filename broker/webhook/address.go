package webhook

import (
	"errors"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"github.com/postrider/postrider/internal/contract/destination"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// place is where the destination of a route goes in the broker's URL.
const place = "{destination}"

// eventURL is how a whole URL begins that came from an event, escaped.
const eventURL = "https%3A%2F%2F"

var (
	errAddress   = errors.New("address: not a URL")
	errEventURL  = errors.New("address: the event names no https URL with a host")
	errHost      = errors.New("address: no server can have this host name or port")
	errNowhereTo = errors.New("the route names a destination, and the broker's url has no place for it")
)

// target is where an event is posted.
type target struct {
	url *url.URL // without user and password; requests share it
	// name is url as text.
	name string
	// user and password are nil, or for Basic authentication.
	user *url.Userinfo
	// own says that it is the broker's URL, which alone gets the token.
	own bool
	// token is the bearer token of this request, or "".
	token string
	// foreign says that its host is from a route or an event: errors do not show it.
	foreign bool
	// written is the URL as the event or the route gave it, with its fragment.
	written string
	// secrets sign the request.
	secrets [][]byte
	// once says that the connection is closed after the request.
	once bool
	// gaveWay says that the request was ended for another URL of its host.
	gaveWay atomic.Bool
	// reused says that a request to a customer has found an open connection.
	reused atomic.Bool
}

// resolve finds the URL of an event. A wrong one is the event's failure, or that
// of its route, and never shown.
func (a *access) resolve(e *relay.Event) (*target, error) {
	text, t := e.Destination, &target{}
	switch {
	case strings.HasPrefix(text, "https://"), strings.HasPrefix(text, "http://"):
		t.foreign = true
	case a.cfg.EventURLs && strings.HasPrefix(text, eventURL):
		text, t.foreign = UnescapeToken(text), true
	case a.cfg.EventURLs && !isDefault(e):
		return nil, relay.Permanent(errEventURL)
	case strings.Contains(a.base.text, place):
		text, t.own = strings.ReplaceAll(a.base.text, place, text), true
	case isDefault(e):
		text, t.own = a.base.text, true
	default:
		return nil, relay.Unavailable(relay.Hint(errNowhereTo, "write {destination} into the url, or a whole URL into the route's destination"))
	}
	parsed, err := a.parse(text)
	if err != nil {
		return nil, err
	}
	t.url, t.name, t.user, t.written = parsed.url, parsed.name, parsed.user, text
	if t.own {
		t.user = a.base.user
	}
	return t, nil
}

// parsedURL has the fields of a [target] that depend only on its URL.
type parsedURL struct {
	written, name string
	url           *url.URL
	user          *url.Userinfo
}

// parse keeps its last result, because most brokers have a single URL.
func (a *access) parse(text string) (*parsedURL, error) {
	if last := a.lastURL.Load(); last != nil && last.written == text {
		return last, nil
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.Opaque != "" {
		return nil, relay.Permanent(errAddress)
	}
	// A mistake in the broker's own host is an outage, because no event has a part in it.
	if !strings.Contains(a.base.text, "//"+u.Host) && !possibleHost(u) {
		return nil, relay.Permanent(relay.Hint(errHost, "correct the route's destination, or the field of the event that it uses"))
	}
	user := u.User
	u.User, u.Fragment, u.RawFragment = nil, "", ""
	parsed := &parsedURL{written: text, name: u.String(), url: u, user: user}
	a.lastURL.Store(parsed)
	return parsed, nil
}

// hostLabels matches a host whose labels have the lengths that DNS allows.
var hostLabels = regexp.MustCompile(`^([^.]{1,63}\.)*[^.]{1,63}$`)

// possibleHost reports whether a URL's host and port are within the limits of DNS and TCP.
func possibleHost(u *url.URL) bool {
	host := strings.TrimSuffix(u.Hostname(), ".")
	_, err := strconv.ParseUint("0"+u.Port(), 10, 16)
	return err == nil && utf8.RuneCountInString(host) <= 253 && hostLabels.MatchString(host)
}

// isDefault reports whether the route names no destination of its own.
func isDefault(e *relay.Event) bool {
	topic := escape(e.Topic)
	return e.Destination == topic || e.Destination == strings.ReplaceAll(wire.DefaultDestination(wire.Debezium), "{topic}", topic)
}

// Destination implements [relay.Destinationer]. It is the URL, under a name that may
// stand in a log: paths and queries of many webhooks are their password. So it is
// the topic where that is what the URL differs by, and else a hash, behind the host
// of a URL that the route names.
func (b *Broker) Destination(e relay.Event) string {
	switch {
	case destination.IsURL(e.Destination):
		return destination.OfRouteURL(e.Destination)
	case b.cfg.EventURLs && strings.HasPrefix(e.Destination, eventURL):
	case !isDefault(&e): // also where the url has no place for it: that route alone waits
	case b.placed.Load():
		return e.Topic
	default:
		return destination.OwnURL
	}
	return "#" + destination.Hash(e.Destination)
}

// hostOf returns the host and port of a URL that a route or an event chooses, and ""
// for the broker's own URL. Operators' commands show it, and a pause may name it.
func (b *Broker) hostOf(e relay.Event) string {
	switch {
	case destination.IsURL(e.Destination):
		return destination.HostOf(e.Destination)
	case b.cfg.EventURLs && strings.HasPrefix(e.Destination, eventURL):
		return destination.HostOf(UnescapeToken(e.Destination))
	}
	return ""
}

// EscapeToken implements [relay.Addresser]. The token stays one piece of a path, or
// of a host or a query, whatever it holds.
//
// It is encoded twice. The outer encoding is that of URLs. Many servers and proxies
// undo it first and then look for "..": so an inner one, of which readers see what
// is left when the URL is decoded, changes pieces that are only dots, the percent
// sign that it needs itself, and the empty token. Other keys look at the receiver as
// they were written.
func (b *Broker) EscapeToken(token string) string { return escape(token) }

func escape(token string) string { return destination.EscapeURLToken(token) }

// UnescapeToken undoes EscapeToken, for receivers: it takes the token as it stands
// in the URL.
func UnescapeToken(token string) string {
	decoded, err := url.PathUnescape(token)
	if err != nil {
		return token
	}
	if decoded == "%" {
		return ""
	}
	return wire.DecodeValue(decoded)
}
