//go:build unix

package testenv

import (
	"fmt"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// NATSConfig describes a private NATS server. It has JetStream on.
type NATSConfig struct {
	// User and Password are what clients log in with. Default: no login.
	User, Password string
	// Token is what clients log in with. Default: no login.
	Token string
	// NKey is the public user nkey that clients prove. Default: no login.
	NKey string
	// TLS makes the server require TLS with a certificate for 127.0.0.1 and
	// localhost of an authority in [NATSServer.CAFile].
	TLS bool
	// VerifyClients makes the server, with TLS, also require a certificate of
	// that authority from clients: [NATSServer.ClientCert].
	VerifyClients bool
	// MaxPayload is the size in bytes of the largest message. Default 1 MiB.
	MaxPayload int
	// NoJetStream leaves JetStream off.
	NoJetStream bool
	// Extra is added to the configuration file.
	Extra string
}

// NATSServer is a running NATS server. Streams survive Kill and Stop.
type NATSServer struct {
	server
	certified
	cfg     NATSConfig
	addr    string
	monitor string
	given   string
}

// "make deps" builds the nats-server that the command requires.
var natsInstallations = newInstallations("POSTRIDER_TEST_NATS_VERSION",
	func() installation {
		if i := probe(inCache("nats", "nats-server")); i.program != "" {
			i.cached = true
			return i
		}
		return installation{}
	},
	func() installation { return fromSystem("nats-server") })

var natsServers = &kind[*NATSServer]{
	name: "NATS", env: "POSTRIDER_TEST_NATS",
	given: func(url string) (*NATSServer, error) {
		return &NATSServer{server: server{name: "NATS"}, given: url}, nil
	},
	find: natsInstallations.find, program: natsInstallations.describe("nats-server"), install: `run "make deps", or set POSTRIDER_TEST_NATS to a URL`,
	make: func() (*NATSServer, error) { return newNATS(NATSConfig{}) },
}

// NATS returns the server that tests share, or the one that
// POSTRIDER_TEST_NATS names. Take streams and subjects of your own.
func NATS(t testing.TB) *NATSServer {
	t.Helper()
	return natsServers.shared(t)
}

// StartNATS starts a server for this test alone; it is gone after the test.
func StartNATS(t testing.TB, cfg NATSConfig) *NATSServer {
	t.Helper()
	natsServers.need(t)
	n, err := newNATS(cfg)
	return natsServers.private(t, n, err)
}

// URL is the server's address with what [NATSConfig] asks clients for, except
// keys and certificates: nats://user:password@127.0.0.1:port, or tls://….
func (n *NATSServer) URL() string {
	if n.given != "" {
		return n.given
	}
	u := url.URL{Scheme: "nats", Host: n.addr}
	if n.cfg.TLS {
		u.Scheme = "tls"
	}
	switch {
	case n.cfg.User != "":
		u.User = url.UserPassword(n.cfg.User, n.cfg.Password)
	case n.cfg.Token != "":
		u.User = url.User(n.cfg.Token)
	}
	return u.String()
}

// Addr is the server's host:port; empty for a server that the environment
// names.
func (n *NATSServer) Addr() string { return n.addr }

// MonitorURL is the base of the server's monitoring pages (/jsz, /connz …);
// empty for a server that the environment names.
func (n *NATSServer) MonitorURL() string { return "http://" + n.monitor }

// Reload makes the server read its configuration again, with cfg in place of
// what it was started with. Ports and TLS files stay.
func (n *NATSServer) Reload(cfg NATSConfig) {
	n.private().Helper()
	n.cfg = cfg
	n.check("configure", n.writeConfig())
	n.check("reload", n.proc.signal(syscall.SIGHUP))
}

func newNATS(cfg NATSConfig) (*NATSServer, error) {
	installed, err := natsInstallations.selected()
	if err != nil {
		return nil, err
	}
	dir, err := newDir("nats")
	if err != nil {
		return nil, err
	}
	ports, err := freePorts(2)
	if err != nil {
		return nil, err
	}
	n := &NATSServer{cfg: cfg, addr: loopback(ports[0]), monitor: loopback(ports[1])}
	n.server = server{
		name:  "NATS",
		proc:  &process{dir: dir, args: []string{installed.program, "-c", filepath.Join(dir, "nats.conf")}, asTester: installed.cached},
		ready: n.healthy,
		quit:  syscall.SIGTERM,
	}
	if cfg.TLS {
		if n.ca, err = newAuthority(dir); err != nil {
			return nil, err
		}
	}
	return n, n.writeConfig()
}

func (n *NATSServer) writeConfig() error {
	var b strings.Builder
	fmt.Fprintf(&b, "listen: %q\nhttp: %q\n", n.addr, n.monitor)
	// This and the timeouts below are seconds by default, too few on a busy machine.
	b.WriteString("write_deadline: \"60s\"\n")
	if n.cfg.MaxPayload > 0 {
		fmt.Fprintf(&b, "max_payload: %d\n", n.cfg.MaxPayload)
	}
	if !n.cfg.NoJetStream {
		fmt.Fprintf(&b, "jetstream { store_dir: %q }\n", n.StoreDir())
	}
	switch {
	case n.cfg.User != "":
		fmt.Fprintf(&b, "authorization { timeout: 60, user: %q, password: %q }\n", n.cfg.User, n.cfg.Password)
	case n.cfg.Token != "":
		fmt.Fprintf(&b, "authorization { timeout: 60, token: %q }\n", n.cfg.Token)
	case n.cfg.NKey != "":
		fmt.Fprintf(&b, "authorization { timeout: 60, users: [ { nkey: %s } ] }\n", n.cfg.NKey)
	}
	if n.cfg.TLS {
		fmt.Fprintf(&b, "tls { timeout: 60, cert_file: %q, key_file: %q, ca_file: %q, verify: %t }\n",
			n.ca.file("server.pem"), n.ca.file("server-key.pem"), n.ca.file("ca.pem"), n.cfg.VerifyClients)
	}
	b.WriteString(n.cfg.Extra + "\n")
	return writeFile(filepath.Join(n.proc.dir, "nats.conf"), b.String(), 0o600)
}

// healthy asks the monitoring page, which answers only when JetStream has
// recovered its streams: the client port opens before that.
func (n *NATSServer) healthy() error {
	_, err := httpGet(n.MonitorURL() + "/healthz")
	return err
}

// findBinary also looks where Debian puts servers, which is not on the PATH of
// ordinary users.
func findBinary(name string) (string, error) {
	if file, err := exec.LookPath(name); err == nil {
		return filepath.Abs(file)
	}
	return exec.LookPath(filepath.Join("/usr/sbin", name))
}

// StoreDir is the folder in which the server keeps its streams.
func (n *NATSServer) StoreDir() string { return filepath.Join(n.proc.dir, "jetstream") }
