//go:build unix

package testenv

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
)

// ownServers is set in the environment, so that a test binary's copies of itself inherit it.
const ownServers = "POSTRIDER_TEST_OWN_SERVERS"

// OwnServers gives the tests of this binary shared servers that no other package uses. Call it in
// TestMain if they watch or hold up a whole server, as with its transactions or replication slots.
func OwnServers() {
	if err := os.Setenv(ownServers, "1"); err != nil {
		panic(err)
	}
}

func runsWithOthers() bool {
	return os.Getenv("POSTRIDER_TEST_RUN") != "" && os.Getenv(ownServers) == ""
}

// join returns the server that a program runs for all test binaries of a run. The first caller starts
// it, and writes its whereabouts for the others. That caller's watchdog ends it after the run.
func (k *kind[S]) join(program string) (s S, _ error) {
	dir, err := artifact(fmt.Sprintf("shared-%x", crc32.ChecksumIEEE([]byte(program))), func(dir string) error {
		started, err := k.startNew()
		if err != nil {
			return err
		}
		var text bytes.Buffer
		out := gob.NewEncoder(&text)
		for _, field := range fieldsOf(started.base(), started.whereabouts()) {
			err = errors.Join(err, out.Encode(field))
		}
		proc := started.base().proc
		return errors.Join(err,
			os.WriteFile(filepath.Join(dir, "whereabouts"), text.Bytes(), 0o600),
			os.WriteFile(filepath.Join(dir, "server"), fmt.Appendln(nil, proc.pid, k.name), 0o600), // for the report of CPU time
			os.WriteFile(filepath.Join(proc.dir, "shared"), nil, 0o600))
	})
	if err != nil {
		return s, err
	}
	text, err := os.ReadFile(filepath.Join(dir, "whereabouts"))
	if err != nil {
		return s, err
	}
	s, _ = reflect.TypeAssert[S](reflect.New(reflect.TypeFor[S]().Elem()))
	s.base().proc = &process{}
	in := gob.NewDecoder(bytes.NewReader(text))
	for _, field := range fieldsOf(s.base(), s.whereabouts()) {
		err = errors.Join(err, in.Decode(field))
	}
	return s, err
}

func fieldsOf(s *server, more []any) []any {
	return append(more, &s.name, &s.proc.dir, &s.proc.pid, &s.proc.slow)
}

func (s *server) base() *server { return s }

// folder points to the folder of the certificates, which is all that a client needs of the authority.
func (c *certified) folder() *string {
	if c.ca == nil {
		c.ca = &authority{}
	}
	return &c.ca.dir
}

// Each whereabouts points to the fields that another process needs to use the shared server.

func (p *PG) whereabouts() []any            { return []any{&p.admin, &p.Version, &p.bin} }
func (s *MySQLServer) whereabouts() []any   { return []any{&s.admin} }
func (s *MongoDBServer) whereabouts() []any { return []any{&s.admin, &s.set} }
func (a *ArtemisServer) whereabouts() []any { return []any{&a.addr} }
func (m *MotoServer) whereabouts() []any    { return []any{&m.url} }
func (n *NATSServer) whereabouts() []any    { return []any{&n.addr, &n.monitor} }
func (r *RedisServer) whereabouts() []any   { return []any{&r.addr} }

func (m *MosquittoServer) whereabouts() []any { return []any{&m.addr} }

func (k *KafkaServer) whereabouts() []any {
	return []any{&k.id, &k.ports.plain, &k.ports.login, &k.ports.tls, &k.ports.loginTLS, k.folder()}
}

func (r *RabbitMQServer) whereabouts() []any {
	return []any{&r.addr, &r.tls, &r.dist, &r.programs.version, &r.programs.erlCall, r.folder()}
}
