package rabbitmq

import (
	"cmp"
	"errors"
	"net/url"
	"strings"

	"github.com/postrider/postrider/internal/endpoint"
)

// address is a parsed URL. User and password are given to the client apart, so
// that no error text of it can show them.
type address struct {
	hosts          []string // host:port
	tls            bool
	user, password string
	vhost          string
}

var urlForm = endpoint.Form{Ports: map[string]string{"amqp": "5672", "amqps": "5671"}, Path: true}

var errURL = errors.New("url: not of the form amqp://[user:password@]host[:port][,host…][/vhost]")

// parseURL never repeats the URL in an error: it may hold a password.
func parseURL(raw string) (address, error) {
	u, ok := urlForm.Parse(raw)
	vhost, err := url.PathUnescape(u.Path)
	if !ok || err != nil || strings.Contains(u.Path, "/") {
		return address{}, errURL
	}
	a := address{hosts: u.Hosts, tls: u.Scheme == "amqps", user: "guest", password: "guest", vhost: cmp.Or(vhost, "/")}
	if u.User != nil {
		a.user = u.User.Username()
		a.password, _ = u.User.Password()
	}
	return a, nil
}

// address reads the URL and the password, from their files if there are any.
func (c *Config) address() (address, error) {
	a, err := endpoint.LoadURL(c.URL, c.URLFile, parseURL)
	if err == nil {
		a.password, err = endpoint.Secret("password_file", c.PasswordFile, a.password)
	}
	return a, err
}
