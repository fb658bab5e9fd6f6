//go:build unix

package testenv

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// KafkaServer is a node of Apache Kafka in KRaft mode, broker and controller in
// one process. Topics are not made by themselves; what was written survives Kill
// and Stop.
//
// It listens four times: without a login (whoever connects there may do
// everything), with a login, with TLS, and with both. See [KafkaServer.Login].
type KafkaServer struct {
	server
	certified
	id     int
	ports  kafkaPorts
	given  string
	voters string
}

type kafkaPorts struct{ controller, plain, login, tls, loginTLS int }

var kafkaServers = &kind[*KafkaServer]{
	name: "Kafka", env: "POSTRIDER_TEST_KAFKA",
	given: func(url string) (*KafkaServer, error) {
		return &KafkaServer{server: server{name: "Kafka"}, given: url}, nil
	},
	find: findKafka, program: "Apache Kafka", install: `run "make deps" (it needs Java too), or set POSTRIDER_TEST_KAFKA to a URL`,
	make: func() (*KafkaServer, error) {
		nodes, err := newKafka(1)
		if err != nil {
			return nil, err
		}
		// The watchdog ends servers with SIGQUIT, on which a JVM prints its threads
		// and goes on, unless it leaves signals alone.
		p := nodes[0].proc
		p.args = slices.Insert(p.args, 1, "-Xrs")
		// Nobody kills this node. Taken for dead on a busy machine, it would lead nothing.
		p.args = append(p.args, "--override", "broker.session.timeout.ms=600000")
		return nodes[0], nil
	},
}

// Kafka returns the server that tests share, or the one that
// POSTRIDER_TEST_KAFKA names. Take topics and users of your own.
func Kafka(t testing.TB) *KafkaServer {
	t.Helper()
	return kafkaServers.shared(t)
}

// StartKafka starts a server for this test alone; it is gone after the test.
func StartKafka(t testing.TB) *KafkaServer {
	t.Helper()
	return StartKafkaCluster(t, 1)[0]
}

// StartKafkaCluster starts nodes that form one cluster, for this test alone. With
// three of them one can be killed and the rest goes on.
func StartKafkaCluster(t testing.TB, n int) []*KafkaServer {
	t.Helper()
	kafkaServers.need(t)
	nodes, err := newKafka(n)
	if err != nil {
		t.Fatalf("private Kafka: %v", err)
	}
	for _, k := range nodes {
		k.adopt(t, nil)
	}
	for _, k := range nodes { // they answer only when most of them run
		k.check("start", k.proc.start())
	}
	for _, k := range nodes {
		k.check("start", k.proc.await(k.ready))
	}
	return nodes
}

// URL is the server's address without a login: kafka://127.0.0.1:port.
func (k *KafkaServer) URL() string {
	if k.given != "" {
		return k.given
	}
	return "kafka://" + k.Addr()
}

// Addr is the server's host:port for clients without a login.
func (k *KafkaServer) Addr() string {
	if u, err := url.Parse(k.given); k.given != "" && err == nil {
		return u.Host
	}
	return loopback(k.ports.plain)
}

// Login is the server's host:port for clients that log in, with SCRAM-SHA-256,
// SCRAM-SHA-512, PLAIN (user "plain", password "plain-secret") or OAUTHBEARER
// (unsigned tokens). With TLS as well if tls is true.
func (k *KafkaServer) Login(tls bool) string {
	if tls {
		return loopback(k.ports.loginTLS)
	}
	return loopback(k.ports.login)
}

// TLS is the server's host:port for clients that show a certificate of the
// server's authority: [KafkaServer.ClientCert].
func (k *KafkaServer) TLS() string { return loopback(k.ports.tls) }

// Given reports whether the environment names the server: it has none of the
// listeners of [KafkaServer.Login] and [KafkaServer.TLS] then.
func (k *KafkaServer) Given() bool { return k.given != "" }

func newKafka(n int) ([]*KafkaServer, error) {
	java, err := findBinary("java")
	if err != nil {
		return nil, err
	}
	libs, err := findKafka()
	if err != nil {
		return nil, err
	}
	nodes := make([]*KafkaServer, n)
	var voters []string
	for i := range nodes {
		ports, err := freePorts(5)
		if err != nil {
			return nil, err
		}
		nodes[i] = &KafkaServer{id: i + 1, ports: kafkaPorts{ports[0], ports[1], ports[2], ports[3], ports[4]}}
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, loopback(ports[0])))
	}
	for _, k := range nodes {
		dir, err := newDir("kafka")
		if err != nil {
			return nil, err
		}
		k.voters = strings.Join(voters, ",")
		k.server = server{
			name: fmt.Sprintf("Kafka node %d", k.id),
			// Four seconds of a whole processor, for each node.
			proc: &process{dir: dir, slow: 4 * time.Minute, args: []string{
				java, "-Xms64m", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
				"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
				"-cp", filepath.Join(libs, "*"), "kafka.Kafka", filepath.Join(dir, "server.properties"),
			}},
			ready: func() error { return k.answers(n) },
			quit:  syscall.SIGTERM,
			last:  syscall.SIGKILL, // on SIGQUIT a JVM prints its threads and goes on
		}
		if k.ca, err = newAuthority(dir); err != nil {
			return nil, err
		}
		if err := k.configure(n); err != nil {
			return nil, err
		}
	}
	return nodes, nil
}

// findKafka returns the folder of the jars that "make deps" put into the cache.
func findKafka() (string, error) {
	libs := inCache("kafka", "libs")
	if _, err := os.Stat(libs); err == nil {
		_, err := findBinary("java")
		return libs, err
	}
	return "", errors.New("no Apache Kafka in the cache")
}
