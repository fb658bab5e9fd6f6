//go:build unix

package testenv

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// RabbitMQConfig describes a private RabbitMQ server. It listens for AMQP 0-9-1
// with and without TLS; the first user is guest with the password guest.
type RabbitMQConfig struct {
	// Extra is added to what configures the application rabbit, in Erlang terms:
	// {max_message_size, 65536}.
	Extra string
	// Plugins are the names of the plugins to enable.
	Plugins []string
}

// RabbitMQServer is a running RabbitMQ server. Durable queues survive Kill and
// Stop. A start takes seconds: share a server where nothing breaks it.
type RabbitMQServer struct {
	server
	certified
	cfg       RabbitMQConfig
	programs  rabbitmqPrograms
	addr, tls string // host:port
	dist      string // of the Erlang node, for Eval
	given     string
	calls     sync.Mutex // one Eval at a time
}

// RabbitMQMaxMessage is the largest message in bytes that the shared server takes.
const RabbitMQMaxMessage = 4 << 20

var rabbitmqServers = &kind[*RabbitMQServer]{
	name: "RabbitMQ", env: "POSTRIDER_TEST_RABBITMQ",
	given: func(url string) (*RabbitMQServer, error) {
		return &RabbitMQServer{server: server{name: "RabbitMQ"}, given: url}, nil
	},
	find: rabbitmqInstallations.find, program: rabbitmqInstallations.describe("rabbitmq-server"), install: `run "make deps", or set POSTRIDER_TEST_RABBITMQ to a URL`,
	make: func() (*RabbitMQServer, error) {
		return newRabbitMQ(RabbitMQConfig{Extra: fmt.Sprintf("{max_message_size, %d}", RabbitMQMaxMessage)})
	},
}

// RabbitMQ returns the server that tests share, or the one that
// POSTRIDER_TEST_RABBITMQ names. Take queues and exchanges of your own.
func RabbitMQ(t testing.TB) *RabbitMQServer {
	t.Helper()
	return rabbitmqServers.shared(t)
}

// StartRabbitMQ starts a server for this test alone; it is gone after the test.
func StartRabbitMQ(t testing.TB, cfg RabbitMQConfig) *RabbitMQServer {
	t.Helper()
	rabbitmqServers.need(t)
	r, err := newRabbitMQ(cfg)
	if err != nil {
		t.Fatalf("private RabbitMQ: %v", err)
	}
	r.adopt(t, nil)
	// Its helpers outlive the main process by a moment: the whole tree is ended
	// before the folder is removed.
	t.Cleanup(func() {
		if err := r.proc.kill(); err != nil {
			t.Errorf("kill RabbitMQ: %v", err)
		}
	})
	r.Start()
	return r
}

// URL is the server's address with its first user: amqp://guest:guest@….
func (r *RabbitMQServer) URL() string {
	if r.given != "" {
		return r.given
	}
	return (&url.URL{Scheme: "amqp", User: url.UserPassword("guest", "guest"), Host: r.addr}).String()
}

// TLSURL is the same over TLS. The server asks for a client's certificate.
// Empty for a server that the environment names, as are Addr and the files.
func (r *RabbitMQServer) TLSURL() string {
	if r.given != "" {
		return ""
	}
	return (&url.URL{Scheme: "amqps", User: url.UserPassword("guest", "guest"), Host: r.tls}).String()
}

// Addr is the server's host:port without TLS.
func (r *RabbitMQServer) Addr() string { return r.addr }

// Eval runs Erlang expressions in the server and returns the value of the last
// one as Erlang writes it. It does what rabbitmqctl does, without the seconds
// that rabbitmqctl takes to start.
func (r *RabbitMQServer) Eval(t testing.TB, expressions string) string {
	t.Helper()
	if r.proc == nil {
		t.Skip("a server that the environment names cannot be commanded")
	}
	r.calls.Lock()
	defer r.calls.Unlock()
	var out []byte
	var err error
	for end := time.Now().Add(r.proc.slow); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		cmd := exec.Command(r.programs.erlCall, "-address", r.dist, "-e")
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + r.proc.dir} // the cookie lies there
		cmd.Stdin = strings.NewReader(expressions + "\n")
		out, err = cmd.CombinedOutput()
		if err == nil || !strings.Contains(string(out), "failed to connect") {
			break
		}
		// Nothing was run. A node that is busy gives a newcomer a few seconds only.
	}
	if err != nil || !strings.HasPrefix(string(out), "{ok, ") {
		t.Fatalf("%s in RabbitMQ: %v: %s", expressions, err, out)
	}
	return strings.TrimSuffix(strings.TrimPrefix(string(out), "{ok, "), "}")
}

// Sync writes out what was declared so far. The server confirms a message when it
// is on disk, but a queue, exchange or user may wait two seconds for that: a crash
// right after its declaration would lose it with all that it holds.
func (r *RabbitMQServer) Sync(t testing.TB) {
	t.Helper()
	if r.programs.usesMnesia() {
		r.Eval(t, "mnesia:sync_log().")
	}
}

func newRabbitMQ(cfg RabbitMQConfig) (*RabbitMQServer, error) {
	programs, err := findRabbitMQ()
	if err != nil {
		return nil, err
	}
	dir, err := newDir("rabbitmq")
	if err != nil {
		return nil, err
	}
	ports, err := freePorts(3)
	if err != nil {
		return nil, err
	}
	r := &RabbitMQServer{cfg: cfg, programs: programs, addr: loopback(ports[0]), tls: loopback(ports[1]), dist: loopback(ports[2])}
	r.server = server{
		name: "RabbitMQ",
		proc: &process{
			dir: dir, args: []string{programs.program}, env: append(rabbitmqEnv(dir, ports[2]), programs.env...), slow: 5 * time.Minute,
			// conda-forge's scripts contain their own path, so they cannot be copied out of a closed home.
			asTester: programs.cached,
		},
		ready: r.answers,
		quit:  syscall.SIGTERM,
	}
	if r.ca, err = newAuthority(dir); err != nil {
		return nil, err
	}
	return r, errors.Join(
		writeFile(filepath.Join(dir, ".erlang.cookie"), rand.Text(), 0o400),
		writeFile(filepath.Join(dir, "inetrc"), "{lookup,[file]}.\n{host,{127,0,0,1},[\"localhost\"]}.\n", 0o600),
		writeFile(filepath.Join(dir, "plugins"), "["+strings.Join(cfg.Plugins, ",")+"].\n", 0o600),
		writeFile(filepath.Join(dir, "advanced.config"), r.config(), 0o600),
	)
}

// rabbitmqEnv keeps a server to itself. Erlang nodes find each other through a
// daemon, epmd, that the first one leaves behind for ever; here the node's port
// is given instead and no daemon starts.
func rabbitmqEnv(dir string, dist int) []string {
	port := strconv.Itoa(dist)
	node := "postrider-" + port + "@localhost"
	return []string{
		"RABBITMQ_NODENAME=" + node,
		"RABBITMQ_DIST_PORT=" + port,
		"RABBITMQ_CONF_ENV_FILE=/dev/null",
		"RABBITMQ_CONFIG_FILE=" + filepath.Join(dir, "none"),
		"RABBITMQ_ADVANCED_CONFIG_FILE=" + filepath.Join(dir, "advanced.config"),
		"RABBITMQ_MNESIA_BASE=" + filepath.Join(dir, "data"),
		"RABBITMQ_LOG_BASE=" + filepath.Join(dir, "logs"),
		"RABBITMQ_PID_FILE=" + filepath.Join(dir, "own-pid"),
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + filepath.Join(dir, "plugins"),
		"RABBITMQ_LOGS=-",
		"RABBITMQ_ALLOW_INPUT=1", // the script becomes the server, in place of waiting for it
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-noinput -sname " + node + " -kernel inet_dist_use_interface {127,0,0,1}",
		"ERL_AFLAGS=-start_epmd false -erl_epmd_port " + port,
		"ERL_INETRC=" + filepath.Join(dir, "inetrc"), // no name server is asked for localhost
		"ERL_CRASH_DUMP_SECONDS=0",
	}
}

// config is in Erlang's own terms: the simpler format is translated at each start,
// by schemas that take half a second to read.
func (r *RabbitMQServer) config() string {
	terms := []string{
		"{tcp_listeners, [" + listener(r.addr) + "]}",
		"{handshake_timeout, 120000}, {ssl_handshake_timeout, 60000}", // for a busy machine
		"{ssl_listeners, [" + listener(r.tls) + "]}",
		fmt.Sprintf("{ssl_options, [{cacertfile, %q}, {certfile, %q}, {keyfile, %q}, {verify, verify_peer}, {fail_if_no_peer_cert, true}]}",
			r.ca.file("ca.pem"), r.ca.file("server.pem"), r.ca.file("server-key.pem")),
	}
	if r.cfg.Extra != "" {
		terms = append(terms, r.cfg.Extra)
	}
	return "[{rabbit, [\n" + strings.Join(terms, ",\n") + "\n]}].\n"
}

func listener(addr string) string {
	host, port, _ := net.SplitHostPort(addr)
	return fmt.Sprintf("{%q, %s}", host, port)
}

// answers connects: the server listens when its queues have been recovered. It opens
// the port for TLS a moment after the other one.
func (r *RabbitMQServer) answers() error {
	for _, addr := range []string{r.addr, r.tls} {
		conn, err := net.DialTimeout("tcp", addr, grace)
		if err != nil {
			return err
		}
		if err := conn.Close(); err != nil {
			return err
		}
	}
	return nil
}
