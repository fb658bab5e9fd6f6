//go:build unix

package testenv

import (
	_ "embed"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

//go:embed moto_serve.py
var motoScript string

// MotoServer is a running moto, which emulates SNS, SQS, Kinesis and EventBridge. It takes any
// credentials and forgets everything when it ends.
type MotoServer struct {
	server
	url string
}

var motoServers = &kind[*MotoServer]{
	name: "moto", env: "POSTRIDER_TEST_MOTO",
	given: func(url string) (*MotoServer, error) {
		return &MotoServer{server: server{name: "moto"}, url: url}, nil
	},
	find: findMoto, program: "moto, the emulator of AWS", install: `run "make deps", or set POSTRIDER_TEST_MOTO to a URL`,
	make: newMoto,
}

// Moto returns the server that tests share, or the one that
// POSTRIDER_TEST_MOTO names. Take queues and topics of your own.
func Moto(t testing.TB) *MotoServer {
	t.Helper()
	return motoServers.shared(t)
}

// StartMoto starts a server for this test alone; it is gone after the test.
func StartMoto(t testing.TB) *MotoServer {
	t.Helper()
	motoServers.need(t)
	m, err := newMoto()
	return motoServers.private(t, m, err)
}

// URL is the endpoint of all its services: http://127.0.0.1:port.
func (m *MotoServer) URL() string { return m.url }

// Addr is the server's host:port.
func (m *MotoServer) Addr() string {
	_, addr, _ := strings.Cut(m.url, "://")
	return strings.TrimSuffix(addr, "/")
}

func newMoto() (*MotoServer, error) {
	python, err := findMoto()
	if err != nil {
		return nil, err
	}
	dir, err := newDir("moto")
	if err != nil {
		return nil, err
	}
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	script := filepath.Join(dir, "moto_serve.py")
	m := &MotoServer{url: "http://" + loopback(port)}
	m.server = server{
		name: "moto",
		// Without -B it would write beside its own modules.
		proc:  &process{dir: dir, args: []string{python, "-B", script, strconv.Itoa(port)}, asTester: true},
		ready: m.healthy,
		quit:  syscall.SIGTERM,
	}
	return m, writeFile(script, motoScript, 0o600)
}

func (m *MotoServer) healthy() error {
	_, err := httpGet(m.url + "/moto-api/")
	return err
}

// findMoto returns the Python that has moto installed.
func findMoto() (string, error) {
	_, err := os.Stat(inCache("moto", "bin", "moto_server"))
	return inCache("moto", "bin", "python3"), err
}
