package mqtt

import (
	"cmp"
	"crypto/rand"
	"errors"
	"net"
	"net/url"
	"strings"

	"github.com/postrider/postrider/internal/conn/endpoint"
)

// address is a parsed URL. User and password are kept apart from the rest, so
// that no error text of a dial can show them.
type address struct {
	host           string // with its port
	tls            bool
	user, password string
}

var errURL = errors.New("url: not of the form mqtt://[user:password@]host[:port]")

// parseURL never repeats the URL in an error: it may hold a password.
func (c *Config) parseURL(raw string) (address, error) {
	u, err := url.Parse(strings.TrimSpace(raw))
	if err != nil || u.Scheme != "mqtt" && u.Scheme != "mqtts" ||
		u.Hostname() == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
		return address{}, errURL
	}
	a := address{tls: u.Scheme == "mqtts"}
	port := "1883"
	if a.tls {
		port = "8883"
	}
	a.host = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))
	if u.User != nil {
		a.user = u.User.Username()
		a.password, _ = u.User.Password()
	}
	return a, endpoint.TLS(c.TLS).RefusePlain(a.tls, "tls", "mqtts")
}

// address reads URL and password, from their files if there are any. It is called
// for each new connection, so that a rotated secret needs no restart.
func (c *Config) address() (address, error) {
	a, err := endpoint.LoadURL(c.URL, c.URLFile, c.parseURL)
	if err == nil {
		a.password, err = endpoint.Secret("password_file", c.PasswordFile, a.password)
	}
	return a, err
}

func randomID() string { return strings.ToLower(rand.Text()[:13]) }
