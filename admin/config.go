package admin

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Config configures the handler. The zero value works on a loopback address, and
// changes nothing. Its functions are called from many goroutines.
type Config struct {
	// TokenFile holds the token that requests to /metrics and /api must carry as
	// "Authorization: Bearer TOKEN". It is read anew for each request, so that
	// it can be rotated. Default: none. Without any token, only requests from this
	// machine to its own names are served.
	TokenFile string
	// ReadTokenFile holds a second token, which admits to /metrics and /api but never to an
	// action or a payload. It is read anew for each request. With either file, every such
	// request needs a token. Default: none.
	ReadTokenFile string
	// BasePath is put before all paths, such as "/postrider". Default none.
	BasePath string
	// StallAfter: see /progressz. The page calls an event late from this age on.
	// Default 60s.
	StallAfter time.Duration
	// Aliases serve metrics under further names, by their name.
	Aliases map[string]Alias
	// MaxLabelValues bounds the topics, the pairs of topic and type, and the destinations
	// that have numbers of their own; the others are counted together as "other".
	// Default 1000.
	MaxLabelValues int
	// Logger receives what goes wrong while serving, each action, and each look at a
	// payload. Default: none.
	Logger *slog.Logger

	// Outboxes let the page read the tables of the relay's databases. Default: those of a
	// postrider.Service, through its pool. For any other relay, the page then shows
	// only what the relay's status says.
	Outboxes []Outbox
	// BrokerURLs holds the URL of each broker by its name. The page shows only the scheme,
	// host and port. Default: none, and brokers are shown without an address.
	BrokerURLs map[string]string
	// Actions lets the page retry, skip, cancel, discard, replay, pause and resume. It needs
	// [Server.Run]. Default false.
	Actions bool
	// Payloads lets the page show an event's payload and headers when asked.
	// Default false.
	Payloads bool
	// Redact changes what Payloads lets through before it is shown. After an error
	// nothing is shown, nor is the error, which may quote the payload. Default: none.
	Redact func(*Content) error
	// PlainKeys shows keys as they are, not hashed. Default false.
	PlainKeys bool
	// Authorize is the application's own sign-on. For /api, which has all data, it takes the
	// place of the token and of the rule for localhost. Requests that are not GET
	// change something or prepare to; user is whom the audit names. Default: none.
	Authorize func(*http.Request) (user string, ok bool)
	// UserHeader is the header in which an ingress names who has signed on. The ingress
	// must overwrite what a client sent. Default: none, and operators type their name.
	UserHeader string
	// Scrub removes secrets from the texts of errors before the API answers with them.
	// Default: none.
	Scrub func(string) string
	// Doctor makes the page's checks. Default: those that "postrider doctor" makes of a
	// database's server and tables, for each of Outboxes.
	Doctor func(context.Context) []Checkup
	// Collectors are served at /metrics beside the relay's metrics. Default: none.
	Collectors []prometheus.Collector
}

func (c Config) withDefaults() Config {
	c.BasePath = strings.TrimSuffix(path.Clean("/"+c.BasePath), "/") // a ServeMux panics at any other form
	c.StallAfter = cmp.Or(c.StallAfter, time.Minute)
	c.MaxLabelValues = cmp.Or(c.MaxLabelValues, 1000)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Scrub == nil {
		c.Scrub = func(text string) string { return text }
	}
	return c
}
