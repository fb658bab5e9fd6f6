package amqp10conn

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/conn/connstr"
	"github.com/postrider/postrider/internal/conn/endpoint"
)

const defaultTimeout = 10 * time.Second

// Settings say how to reach a server. The broker's Config explains them.
type Settings struct {
	URL, URLFile, PasswordFile string
	SASL                       string
	TLS                        endpoint.TLS
	Token                      func(ctx context.Context) (token string, expires time.Time, err error)
	Name                       string
	// Timeout is the time limit for connecting to one host, and for each request.
	Timeout time.Duration
}

// Check validates the settings without reading their files.
func (s Settings) Check() error {
	errs := []error{endpoint.CheckURL(s.URL, s.URLFile, s.parse), s.TLS.Check()}
	if s.SASL != "" && !strings.EqualFold(s.SASL, "PLAIN") && !s.external() {
		errs = append(errs, errors.New("sasl: neither PLAIN nor EXTERNAL"))
	}
	if s.Timeout < 0 {
		errs = append(errs, errors.New("connect_timeout: negative"))
	}
	return errors.Join(errs...)
}

func (s Settings) external() bool { return strings.EqualFold(s.SASL, "EXTERNAL") }

// Entity returns the only queue or topic that a Service Bus URL gives access to, or "". It does
// not read URLFile.
func (s Settings) Entity() string {
	t, _ := s.parse(s.URL)
	return t.entity
}

// target is a parsed URL.
type target struct {
	serviceBus     bool
	entity         string
	hosts          []string // as written, with or without a port
	tls            bool
	user, password string
	vhost          string
}

// load reads the URL and the password.
func (s Settings) load() (target, error) {
	t, err := endpoint.LoadURL(s.URL, s.URLFile, s.parse)
	if err == nil {
		t.password, err = endpoint.Secret("password_file", s.PasswordFile, t.password)
	}
	return t, err
}

var urlForm = endpoint.Form{Ports: map[string]string{"amqp10": "", "amqp10s": "", "sb": "", "sb+emulator": ""}, Path: true}

var errURL = errors.New("url: must be amqp10://HOST, amqp10s://HOST, sb://NAMESPACE or a Service Bus connection string")

// parse reads a URL or a connection string, and checks that the other settings suit it.
func (s Settings) parse(raw string) (target, error) {
	canonical, err := connstr.Broker(raw)
	if err != nil {
		return target{}, fmt.Errorf("url: %w", err)
	}
	u, ok := urlForm.Parse(canonical.URL)
	path, err := url.PathUnescape(u.Path)
	if !ok || err != nil || strings.Contains(canonical.URL, "?") {
		return target{}, errURL
	}
	t := target{serviceBus: strings.HasPrefix(u.Scheme, "sb"), hosts: u.Hosts, tls: u.Scheme == "amqp10s" || u.Scheme == "sb", user: u.User.Username()}
	t.password, _ = u.User.Password()
	if t.serviceBus {
		t.entity = strings.Trim(path, "/")
	} else {
		t.vhost = path
	}
	return t, s.checkFor(t)
}

func (s Settings) checkFor(t target) error {
	if err := s.TLS.RefusePlain(t.tls, "tls", "amqp10s"); err != nil {
		return err
	}
	switch {
	case s.external() && (t.serviceBus || s.TLS.CertFile == ""):
		return errors.New("sasl EXTERNAL: needs amqp10s:// and a client certificate")
	case s.PasswordFile != "" && t.user == "":
		return errors.New("password_file: the url has no user")
	case !t.serviceBus:
		return nil
	case len(t.hosts) > 1:
		return errors.New("url: Service Bus has one host")
	case t.user != "" && t.password == "" && s.PasswordFile == "":
		return errors.New("url: the shared access policy has no key")
	case t.user == "" && !t.tls:
		return errors.New("url: the emulator needs SharedAccessKeyName and SharedAccessKey")
	case t.user == "" && s.Token == nil:
		return errors.New("url: no shared access policy in it, and no Token for Entra ID")
	}
	return nil
}

// hostPort splits a host of the URL, and supplies the default port.
func (t target) hostPort(host string) (name, port string) {
	if name, port, err := net.SplitHostPort(host); err == nil && port != "" {
		return name, port
	}
	name = strings.Trim(strings.TrimSuffix(host, ":"), "[]")
	if t.tls {
		return name, "5671"
	}
	return name, "5672"
}
