//go:build unix

package testenv

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// ArtemisServer is a running ActiveMQ Artemis server that listens for AMQP 1.0. The user
// admin may do everything, and the user reader may only receive. A user's password is its
// name followed by "-secret".
//
// The server creates the addresses and queues that clients name, except those that begin with
// "fixed.". An address that begins with "small." is full at 64 KiB.
// Durable queues survive Kill and Stop.
type ArtemisServer struct {
	server
	addr, given string
}

var artemisServers = &kind[*ArtemisServer]{
	name: "Artemis", env: "POSTRIDER_TEST_ARTEMIS",
	given: func(url string) (*ArtemisServer, error) {
		return &ArtemisServer{server: server{name: "Artemis"}, given: url}, nil
	},
	find: findArtemis, program: "ActiveMQ Artemis", install: `run "make deps" (it needs Java too), or set POSTRIDER_TEST_ARTEMIS to a URL`,
	make: newArtemis,
}

// Artemis returns the server that tests share, or the one that
// POSTRIDER_TEST_ARTEMIS names. Take queues of your own.
func Artemis(t testing.TB) *ArtemisServer {
	t.Helper()
	return artemisServers.shared(t)
}

// StartArtemis starts a server for this test alone; it is gone after the test.
func StartArtemis(t testing.TB) *ArtemisServer {
	t.Helper()
	artemisServers.need(t)
	a, err := newArtemis()
	return artemisServers.private(t, a, err)
}

// URL is the server's address with the user admin: amqp10://admin:admin-secret@….
func (a *ArtemisServer) URL() string {
	if a.given != "" {
		return a.given
	}
	return "amqp10://admin:admin-secret@" + a.addr
}

// Addr is the server's host:port.
func (a *ArtemisServer) Addr() string {
	if u, err := url.Parse(a.given); a.given != "" && err == nil {
		return u.Host
	}
	return a.addr
}

func newArtemis() (*ArtemisServer, error) {
	libs, err := findArtemis()
	if err != nil {
		return nil, err
	}
	java, err := findBinary("java")
	if err != nil {
		return nil, err
	}
	dir, err := newDir("artemis")
	if err != nil {
		return nil, err
	}
	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}
	a, etc := &ArtemisServer{addr: loopback(ports[0])}, filepath.Join(dir, "etc")
	a.server = server{
		name: "Artemis",
		proc: &process{dir: dir, slow: 4 * time.Minute, args: []string{
			// With -Xrs, the watchdog's SIGQUIT ends the JVM. Otherwise it would print its threads.
			java, "-Xrs", "-Xms64m", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
			"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
			"-Djava.security.auth.login.config=" + filepath.Join(etc, "login.config"),
			"-cp", filepath.Join(libs, "*"), "org.apache.activemq.artemis.core.server.embedded.Main", dir,
		}},
		ready: a.answers,
		quit:  syscall.SIGTERM,
		last:  syscall.SIGKILL,
	}
	return a, errors.Join(
		os.Mkdir(etc, 0o755),
		writeFile(filepath.Join(etc, "broker.xml"), artemisConfig(a.addr, dir), 0o644),
		writeFile(filepath.Join(etc, "login.config"), artemisLogin, 0o644),
		writeFile(filepath.Join(etc, "users"), "admin=admin-secret\nreader=reader-secret\n", 0o644),
		writeFile(filepath.Join(etc, "roles"), "admins=admin\nreaders=reader\n", 0o644),
	)
}

const artemisLogin = `activemq {
  org.apache.activemq.artemis.spi.core.security.jaas.PropertiesLoginModule required
    org.apache.activemq.jaas.properties.user="users" org.apache.activemq.jaas.properties.role="roles";
};
`

func artemisConfig(addr, dir string) string {
	var permissions strings.Builder
	for name := range strings.FieldsSeq("createAddress deleteAddress createDurableQueue deleteDurableQueue createNonDurableQueue deleteNonDurableQueue send manage") {
		fmt.Fprintf(&permissions, `<permission type="%s" roles="admins"/>`, name)
	}
	return fmt.Sprintf(`<configuration xmlns="urn:activemq"><core xmlns="urn:activemq:core">
<name>test</name>
<bindings-directory>%[3]s/bindings</bindings-directory>
<journal-directory>%[3]s/journal</journal-directory>
<paging-directory>%[3]s/paging</paging-directory>
<large-messages-directory>%[3]s/large</large-messages-directory>
<journal-type>NIO</journal-type>
<journal-buffer-timeout>0</journal-buffer-timeout>
<max-disk-usage>-1</max-disk-usage>
<critical-analyzer>false</critical-analyzer>
<jmx-management-enabled>false</jmx-management-enabled>
<acceptors><acceptor name="amqp">tcp://%[1]s?protocols=AMQP;securityDomain=activemq</acceptor></acceptors>
<security-settings><security-setting match="#">%[2]s<permission type="consume" roles="admins,readers"/></security-setting></security-settings>
<address-settings>
  <address-setting match="fixed.#"><auto-create-addresses>false</auto-create-addresses><auto-create-queues>false</auto-create-queues></address-setting>
  <address-setting match="small.#"><max-size-bytes>65536</max-size-bytes><page-size-bytes>16384</page-size-bytes><address-full-policy>FAIL</address-full-policy></address-setting>
</address-settings>
</core></configuration>
`, addr, &permissions, dir)
}

// answers connects. The server listens when it has read its journal.
func (a *ArtemisServer) answers() error {
	conn, err := net.DialTimeout("tcp", a.addr, grace)
	if err != nil {
		return err
	}
	return conn.Close()
}

// findArtemis returns the folder of the jars that "make deps" put into the cache.
func findArtemis() (string, error) {
	libs := inCache("artemis", "libs")
	if _, err := os.Stat(libs); err != nil {
		return "", errors.New("no ActiveMQ Artemis in the cache")
	}
	_, err := findBinary("java")
	return libs, err
}
