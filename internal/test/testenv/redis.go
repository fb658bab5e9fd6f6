//go:build unix

package testenv

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// RedisConfig describes a private Redis server.
type RedisConfig struct {
	// User and Password are what clients log in with; without User the password
	// is the default user's. Default: no login.
	User, Password string
	// TLS makes the server require TLS with a certificate for 127.0.0.1 and
	// localhost of an authority in [RedisServer.CAFile].
	TLS bool
	// VerifyClients makes the server, with TLS, also require a certificate of
	// that authority from clients: [RedisServer.ClientCert].
	VerifyClients bool
	// AppendOnly makes the server write every command to a file before it answers,
	// so that one that is killed has forgotten nothing. Otherwise a stopped server
	// has forgotten everything.
	AppendOnly bool
	// Extra is added to the configuration file.
	Extra string
	// ca is an authority that several servers share. Default: one of the server's own.
	ca *authority
}

// RedisServer is a running Valkey or Redis server.
type RedisServer struct {
	server
	certified
	cfg   RedisConfig
	addr  string
	given string
}

// The current server is Valkey, and the system's is usually Redis.
var redisInstallations = newInstallations("POSTRIDER_TEST_REDIS_VERSION",
	func() installation { return fromForge(inCache("valkey"), "bin/valkey-server") },
	func() installation { return fromSystem("redis-server", "valkey-server") })

var redisServers = &kind[*RedisServer]{
	name: "Redis", env: "POSTRIDER_TEST_REDIS",
	given: func(url string) (*RedisServer, error) {
		return &RedisServer{server: server{name: "Redis"}, given: url}, nil
	},
	find: redisInstallations.find, program: redisInstallations.describe("Valkey or Redis"), install: `run "make deps", or set POSTRIDER_TEST_REDIS to a URL`,
	make: func() (*RedisServer, error) { return newRedis(RedisConfig{}) },
}

// Redis returns the server that tests share, or the one that
// POSTRIDER_TEST_REDIS names. Take keys of your own.
func Redis(t testing.TB) *RedisServer {
	t.Helper()
	return redisServers.shared(t)
}

// StartRedis starts a server for this test alone; it is gone after the test.
func StartRedis(t testing.TB, cfg RedisConfig) *RedisServer {
	t.Helper()
	redisServers.need(t)
	r, err := newRedis(cfg)
	return redisServers.private(t, r, err)
}

// URL is the server's address with what [RedisConfig] asks clients for, except
// certificates: redis://user:password@127.0.0.1:port, or rediss://….
func (r *RedisServer) URL() string {
	if r.given != "" {
		return r.given
	}
	u := url.URL{Scheme: "redis", Host: r.addr}
	if r.cfg.TLS {
		u.Scheme = "rediss"
	}
	if r.cfg.Password != "" {
		u.User = url.UserPassword(r.cfg.User, r.cfg.Password)
	}
	return u.String()
}

// Addr is the server's host:port; empty for a server that the environment
// names.
func (r *RedisServer) Addr() string { return r.addr }

// Do sends one command to the server as an administrator and returns its answer.
func (r *RedisServer) Do(t testing.TB, args ...any) any {
	t.Helper()
	answer, err := r.do(args...)
	if err != nil {
		t.Fatalf("%s: %v: %v", r.name, args[0], err)
	}
	return answer
}

// Client connects to the server as an administrator, for this test.
func (r *RedisServer) Client(t testing.TB) *redis.Client {
	t.Helper()
	c, err := r.client()
	if err != nil {
		t.Fatalf("client of %s: %v", r.name, err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func (r *RedisServer) do(args ...any) (any, error) {
	c, err := r.client()
	if err != nil {
		return nil, err
	}
	defer c.Close() //nolint:errcheck // the answer has come
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	return c.Do(ctx, args...).Result()
}

func (r *RedisServer) client() (*redis.Client, error) {
	o, err := redis.ParseURL(r.URL())
	if err != nil {
		return nil, err
	}
	o.Protocol, o.ContextTimeoutEnabled, o.DisableIdentity = 2, true, true
	o.ReadTimeout, o.WriteTimeout = grace, grace
	o.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	if r.ca == nil {
		return redis.NewClient(o), nil
	}
	pem, err := os.ReadFile(r.CAFile())
	if err != nil {
		return nil, err
	}
	cert, err := tls.LoadX509KeyPair(r.ClientCert())
	if err != nil {
		return nil, err
	}
	o.TLSConfig = &tls.Config{ServerName: "localhost", RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{cert}}
	o.TLSConfig.RootCAs.AppendCertsFromPEM(pem)
	return redis.NewClient(o), nil
}

func newRedis(cfg RedisConfig) (*RedisServer, error) {
	installed, err := redisInstallations.selected()
	if err != nil {
		return nil, err
	}
	dir, err := newDir("redis")
	if err != nil {
		return nil, err
	}
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	r := &RedisServer{cfg: cfg, addr: loopback(port)}
	r.server = server{
		name:  "Redis",
		proc:  &process{dir: dir, args: []string{installed.program, filepath.Join(dir, "redis.conf")}, asTester: installed.cached},
		ready: r.answers,
		quit:  syscall.SIGTERM,
	}
	if r.ca = cfg.ca; cfg.TLS && r.ca == nil {
		if r.ca, err = newAuthority(dir); err != nil {
			return nil, err
		}
	}
	return r, writeFile(filepath.Join(dir, "redis.conf"), r.config(port), 0o600)
}

func (r *RedisServer) config(port int) string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("bind 127.0.0.1")
	line(`save ""`)
	line("repl-diskless-sync-delay 0") // by default a replica waits 5 s for others
	if r.cfg.AppendOnly {
		line("appendonly yes\nappendfsync no") // what is not synced outlives the process
	}
	if r.cfg.TLS {
		line("port 0\ntls-port %d", port)
		line("tls-cert-file %s\ntls-key-file %s\ntls-ca-cert-file %s", r.ca.file("server.pem"), r.ca.file("server-key.pem"), r.ca.file("ca.pem"))
		if !r.cfg.VerifyClients {
			line("tls-auth-clients no")
		}
	} else {
		line("port %d", port)
	}
	switch {
	case r.cfg.User != "":
		// Valkey replays transactions from its append-only file with the default user's privileges.
		line("user default off ~* +@all\nuser %s on >%s ~* &* +@all", r.cfg.User, r.cfg.Password)
	case r.cfg.Password != "":
		line("requirepass %s", r.cfg.Password)
	}
	line("%s", r.cfg.Extra)
	return b.String()
}

// answers is nil when the server has loaded its data. Its port opens before that.
func (r *RedisServer) answers() error {
	conn, err := net.DialTimeout("tcp4", r.addr, grace) // the client would log that nobody listens
	if err != nil {
		return err
	}
	answer, err := r.do("PING")
	if err == nil && answer != "PONG" {
		err = fmt.Errorf("answer %v to PING", answer)
	}
	return errors.Join(err, conn.Close())
}
