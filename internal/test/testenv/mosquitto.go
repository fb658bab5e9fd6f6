//go:build unix

package testenv

import (
	"bytes"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// MosquittoConfig describes a private MQTT server. It writes sessions and retained
// messages to disk when it is stopped, not before: after a kill they are gone. Its
// queues have no limit.
type MosquittoConfig struct {
	// User and Password are what clients log in with. Default: no login.
	User, Password string
	// ACL is the text of an access list: "user u", "topic write orders/#" and so
	// on. Default: everybody may do everything.
	ACL string
	// TLS makes the server require TLS with a certificate for 127.0.0.1 and
	// localhost of an authority in [MosquittoServer.CAFile].
	TLS bool
	// VerifyClients makes the server, with TLS, also require a certificate of
	// that authority from clients: [MosquittoServer.ClientCert].
	VerifyClients bool
	// MaxPacketSize is the size in bytes of the largest packet, which the server
	// announces. Default 2 MiB.
	MaxPacketSize int
	// ReceiveMaximum is how many messages of a client may wait for their acks.
	// Default: no limit; the server's own default is 20.
	ReceiveMaximum int
	// Extra is added to the configuration file.
	Extra string
}

// MosquittoServer is a running MQTT server.
type MosquittoServer struct {
	server
	certified
	cfg   MosquittoConfig
	addr  string
	given string
}

var mosquittoServers = &kind[*MosquittoServer]{
	name: "Mosquitto", env: "POSTRIDER_TEST_MQTT",
	given: func(url string) (*MosquittoServer, error) {
		return &MosquittoServer{server: server{name: "Mosquitto"}, given: url}, nil
	},
	find: binary("mosquitto"), program: "mosquitto", install: `run "make deps", or install the package mosquitto, or set POSTRIDER_TEST_MQTT to a URL`,
	make: func() (*MosquittoServer, error) { return newMosquitto(MosquittoConfig{}) },
}

// Mosquitto returns the server that tests share, or the one that
// POSTRIDER_TEST_MQTT names. Take topics of your own.
func Mosquitto(t testing.TB) *MosquittoServer {
	t.Helper()
	return mosquittoServers.shared(t)
}

// StartMosquitto starts a server for this test alone; it is gone after the test.
func StartMosquitto(t testing.TB, cfg MosquittoConfig) *MosquittoServer {
	t.Helper()
	mosquittoServers.need(t)
	m, err := newMosquitto(cfg)
	return mosquittoServers.private(t, m, err)
}

// URL is the server's address with its login: mqtt://user:password@127.0.0.1:port,
// or mqtts://….
func (m *MosquittoServer) URL() string {
	if m.given != "" {
		return m.given
	}
	u := url.URL{Scheme: "mqtt", Host: m.addr}
	if m.cfg.TLS {
		u.Scheme = "mqtts"
	}
	if m.cfg.User != "" {
		u.User = url.UserPassword(m.cfg.User, m.cfg.Password)
	}
	return u.String()
}

// Addr is the server's host:port.
func (m *MosquittoServer) Addr() string {
	if u, err := url.Parse(m.given); err == nil && m.given != "" {
		return u.Host
	}
	return m.addr
}

// Configure replaces the login, the access list and the limits; they hold from
// the next start on. The address and the TLS files stay.
func (m *MosquittoServer) Configure(cfg MosquittoConfig) {
	m.private().Helper()
	m.cfg = cfg
	m.check("configure", m.writeConfig())
}

func newMosquitto(cfg MosquittoConfig) (*MosquittoServer, error) {
	bin, err := findBinary("mosquitto")
	if err != nil {
		return nil, err
	}
	dir, err := newDir("mosquitto")
	if err != nil {
		return nil, err
	}
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	m := &MosquittoServer{cfg: cfg, addr: loopback(port)}
	m.server = server{
		name:  "Mosquitto",
		proc:  &process{dir: dir, args: []string{bin, "-c", filepath.Join(dir, "mosquitto.conf")}},
		ready: m.listens,
		quit:  syscall.SIGTERM,
	}
	if cfg.TLS {
		if m.ca, err = newAuthority(dir); err != nil {
			return nil, err
		}
	}
	return m, m.writeConfig()
}

func (m *MosquittoServer) writeConfig() error {
	dir := m.proc.dir
	host, port, err := net.SplitHostPort(m.addr)
	if err != nil {
		return err
	}
	var b strings.Builder
	fmt.Fprintf(&b, "listener %s %s\n", port, host)
	if m.cfg.TLS {
		fmt.Fprintf(&b, "cafile %s\ncertfile %s\nkeyfile %s\nrequire_certificate %t\n",
			m.ca.file("ca.pem"), m.ca.file("server.pem"), m.ca.file("server-key.pem"), m.cfg.VerifyClients)
	}
	fmt.Fprintf(&b, "persistence true\npersistence_location %s/\n", dir)
	fmt.Fprintf(&b, "max_queued_messages 0\nmax_inflight_messages %d\nallow_anonymous %t\n", m.cfg.ReceiveMaximum, m.cfg.User == "")
	maxPacket := m.cfg.MaxPacketSize
	if maxPacket == 0 {
		maxPacket = 2 << 20
	}
	fmt.Fprintf(&b, "max_packet_size %d\n", maxPacket)
	if m.cfg.User != "" {
		line, err := passwordLine(m.cfg.User, m.cfg.Password)
		if err != nil {
			return err
		}
		if err := writeFile(filepath.Join(dir, "passwords"), line, 0o600); err != nil {
			return err
		}
		fmt.Fprintf(&b, "password_file %s\n", filepath.Join(dir, "passwords"))
	}
	if m.cfg.ACL != "" {
		if err := writeFile(filepath.Join(dir, "acl"), m.cfg.ACL+"\n", 0o600); err != nil {
			return err
		}
		fmt.Fprintf(&b, "acl_file %s\n", filepath.Join(dir, "acl"))
	}
	b.WriteString(m.cfg.Extra + "\n")
	return writeFile(filepath.Join(dir, "mosquitto.conf"), b.String(), 0o600)
}

// passwordLine is what mosquitto_passwd writes: PBKDF2 of SHA-512.
func passwordLine(user, password string) (string, error) {
	const iterations = 101
	salt := make([]byte, 12)
	if _, err := rand.Read(salt); err != nil {
		return "", err
	}
	hash, err := pbkdf2.Key(sha512.New, password, salt, iterations, sha512.Size)
	if err != nil {
		return "", err
	}
	text := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("%s:$7$%d$%s$%s\n", user, iterations, text(salt), text(hash)), nil
}

// listens looks into the log first: before the server has its port, another test's
// may have taken it, and would answer.
func (m *MosquittoServer) listens() error {
	log, err := os.ReadFile(m.proc.logFile())
	if err != nil {
		return err
	}
	start := bytes.LastIndex(log, []byte("starting\n"))
	if start < 0 || !bytes.Contains(log[start:], []byte("running\n")) {
		return errors.New("still starting")
	}
	conn, err := net.DialTimeout("tcp4", m.addr, grace)
	if err != nil {
		return err
	}
	return conn.Close()
}
