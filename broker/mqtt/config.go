package mqtt

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/postrider/postrider/broker/internal/options"
	"github.com/postrider/postrider/internal/endpoint"
)

// Config is how to reach a server and how to publish to it. The zero value of
// each field but URL is a documented default.
type Config struct {
	// URL is mqtt://[user:password@]host[:port], or mqtts://… for TLS. Default
	// ports are 1883 and 8883.
	URL string
	// URLFile holds the URL instead, and is read again for each new connection.
	URLFile string
	// PasswordFile holds the password, or the token (JWT) that a server takes in
	// its place. It is read again for each new connection. Default: the URL's.
	PasswordFile string
	// TLS is needed for a private authority or a client certificate.
	TLS TLS
	// ClientID is the name by which the server knows the connection. Two clients
	// with one id throw each other out without end, so that each relay needs its
	// own. Default "postrider-" and a random part.
	ClientID string
	// ConnectTimeout bounds the dial and the server's greeting. Default 2s.
	ConnectTimeout time.Duration
	// KeepAlive is after what silence the server is pinged, in whole seconds; a
	// ping that is not answered as quickly ends the connection. Default 5s.
	KeepAlive time.Duration
	// Retain has the server keep the last event of each topic for those who
	// subscribe later; an event without payload removes it. Default false.
	Retain bool
	// MessageExpiry is after what time, in whole seconds, the server drops a
	// message that a subscriber has not fetched. Default 0: never.
	MessageExpiry time.Duration
	// RequireSubscriber makes an event that no session is subscribed to wait, in
	// place of being accepted and gone. It needs a server that says so (reason
	// code 0x10). Default false.
	RequireSubscriber bool
}

// TLS names PEM files. They are read again for each new connection.
type TLS struct {
	// CAFile is the authority that signed the server's certificate. Default:
	// those of the system.
	CAFile string
	// CertFile and KeyFile are the client's certificate. Default: none.
	CertFile, KeyFile string
}

func (c Config) withDefaults() Config {
	options.Default(&c.ClientID, "postrider-"+randomID())
	options.Default(&c.ConnectTimeout, 2*time.Second)
	options.Default(&c.KeepAlive, 5*time.Second)
	return c
}

func (c Config) validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf("mqtt broker: "+format, args...)) }
	if err := endpoint.CheckURL(c.URL, c.URLFile, parseURL); err != nil {
		bad("%w", err)
	}
	if err := endpoint.TLS(c.TLS).Check(); err != nil {
		bad("%w", err)
	}
	if !carries(c.ClientID) || len(c.ClientID) > maxString {
		bad("client_id %q: not a text that MQTT carries", c.ClientID)
	}
	if c.ConnectTimeout < 0 {
		bad("connect_timeout: negative")
	}
	if c.KeepAlive < time.Second || c.KeepAlive > math.MaxUint16*time.Second {
		bad("keep_alive: not between 1s and %s", math.MaxUint16*time.Second)
	}
	if c.MessageExpiry != 0 && (c.MessageExpiry < time.Second || c.MessageExpiry > math.MaxUint32*time.Second) {
		bad("message_expiry: not between 1s and %s", math.MaxUint32*time.Second)
	}
	return errors.Join(errs...)
}
