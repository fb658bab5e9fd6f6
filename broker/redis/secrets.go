package redis

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strconv"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/internal/conn/endpoint"
)

// address is a parsed URL.
type address struct {
	hosts          []string // with their ports
	user, password string
	db             int
	tls            bool
}

const defaultPort = "6379"

var urlForm = endpoint.Form{Ports: map[string]string{"redis": defaultPort, "rediss": defaultPort}, Path: true}

var errURL = errors.New("url: not of the form redis://[user:password@]host[:port][,host…][/database]")

// parseURL never repeats the URL in an error: it may hold a password.
func (c *Config) parseURL(raw string) (address, error) {
	u, ok := urlForm.Parse(raw)
	if !ok {
		return address{}, errURL
	}
	db, err := strconv.Atoi(cmp.Or(u.Path, "0"))
	if err != nil || db < 0 {
		return address{}, errURL
	}
	password, _ := u.User.Password()
	a := address{hosts: u.Hosts, user: u.User.Username(), password: password, db: db, tls: u.Scheme == "rediss"}
	return a, endpoint.TLS(c.TLS).RefusePlain(a.tls, "tls", "rediss")
}

func joinHostPort(host, port string) string { return net.JoinHostPort(host, cmp.Or(port, defaultPort)) }

// address reads the URL, from its file if there is one.
func (c *Config) address() (address, error) { return endpoint.LoadURL(c.URL, c.URLFile, c.parseURL) }

func (c *Config) db() int {
	a, _ := c.address() // a file that is gone is reported by the dial
	return a.db
}

// login reads user and password for a new connection, so that a rotated password
// needs no restart.
func (c *Config) login(context.Context) (user, password string, err error) {
	a, err := c.address()
	if err != nil {
		return "", "", err
	}
	password, err = endpoint.Secret("password_file", c.PasswordFile, a.password)
	return a.user, password, err
}

func (c *Config) sentinelLogin(context.Context) (user, password string, err error) {
	password, err = endpoint.Secret("sentinel_password_file", c.SentinelPasswordFile, "")
	return c.SentinelUser, password, err
}

// ClientOptions are those of a go-redis client with the same login and TLS as a Broker,
// for who looks at streams beside one. It fails unless the URL names one server.
func (c Config) ClientOptions() (*goredis.Options, error) {
	a, err := c.address()
	if err != nil {
		return nil, err
	}
	if len(a.hosts) > 1 || c.SentinelMaster != "" {
		return nil, errors.New("url: a plain client needs that of one server, the master")
	}
	return &goredis.Options{
		Addr: a.hosts[0], DB: a.db, CredentialsProviderContext: c.login,
		Dialer: func(ctx context.Context, _, addr string) (net.Conn, error) { return c.dial(ctx, addr) },
	}, nil
}
