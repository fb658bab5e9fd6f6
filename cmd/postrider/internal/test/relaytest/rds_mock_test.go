package relaytest

import (
	"bytes"
	"context"
	"crypto/sha1"
	"crypto/tls"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"net/http/httptest"
	"net/url"
	"slices"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/postrider/postrider/cmd/postrider/internal/auth/awsauth/awsauthtest"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

// mockRDS stands in front of a real server. Like RDS, it asks for a token in clear text
// over TLS and verifies it. It then logs in to the server and forwards the session.
type mockRDS struct {
	// url has no password and no IAM setting.
	url string

	t       *testing.T
	aws     *awsauthtest.AWS
	addr    string
	backend *url.URL
	tls     *tls.Config

	mu          sync.Mutex
	key         string // the only access key that is accepted
	conns       []net.Conn
	replication int // logins of replication connections with this key
}

func newMockRDS(t *testing.T, d clitest.Database) *mockRDS {
	t.Helper()
	m := &mockRDS{t: t, aws: awsauthtest.Start(t)}
	certified := httptest.NewTLSServer(nil) // only for its certificate, which names 127.0.0.1
	certified.Close()
	m.tls = &tls.Config{Certificates: certified.TLS.Certificates}
	ca := m.aws.Write(t, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certified.Certificate().Raw})))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if m.backend, err = url.Parse(d.URL); err != nil {
		t.Fatal(err)
	}
	m.addr = listener.Addr().String()
	logIn, caParameter := m.logInPostgres, "sslrootcert"
	if d.MySQL != nil {
		logIn, caParameter = m.logInMySQL, "ssl-ca"
	}
	m.url = m.backend.Scheme + "://iamuser@" + m.addr + m.backend.Path + "?" + caParameter + "=" + url.QueryEscape(ca)
	var sessions sync.WaitGroup
	sessions.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			m.mu.Lock()
			m.conns = append(m.conns, conn)
			m.mu.Unlock()
			sessions.Go(func() {
				defer conn.Close()
				if client, server, err := logIn(conn); err == nil {
					sessions.Go(func() { _, _ = io.Copy(client, server); _ = conn.Close() })
					_, _ = io.Copy(server, client)
					_ = server.Close()
				}
			})
		}
	})
	t.Cleanup(func() { _ = listener.Close(); m.accept(""); sessions.Wait() })
	m.rotate("FIRST")
	return m
}

// accept ends all sessions. From now on only tokens of this access key are valid.
func (m *mockRDS) accept(key string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, conn := range m.conns {
		_ = conn.Close()
	}
	m.key, m.conns, m.replication = key, nil, 0
}

// rotate gives the process a new access key, and invalidates every earlier token.
func (m *mockRDS) rotate(key string) {
	m.aws.WriteKey(m.t, "default", key)
	m.accept(key)
}

func (m *mockRDS) valid(token, user string, replication bool) bool {
	by, err := awsauthtest.CheckToken(token, m.addr, user)
	m.mu.Lock()
	defer m.mu.Unlock()
	ok := err == nil && by == awsauthtest.Signed{Key: m.key, Region: "eu-west-1"}
	if ok && replication {
		m.replication++
	}
	return ok
}

func (m *mockRDS) replicationLogins() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.replication
}

var errNoLogin = errors.New("no login")

func (m *mockRDS) logInPostgres(conn net.Conn) (client, server net.Conn, err error) {
	first, _ := pgproto3.NewBackend(conn, conn).ReceiveStartupMessage()
	if _, plain := first.(*pgproto3.StartupMessage); plain {
		m.t.Error("a login without TLS")
	}
	if _, ok := first.(*pgproto3.SSLRequest); !ok {
		return nil, nil, errNoLogin
	}
	_, _ = conn.Write([]byte("S")) // a failed write fails the next read
	client = tls.Server(conn, m.tls)
	wire := pgproto3.NewBackend(client, client)
	message, _ := wire.ReceiveStartupMessage()
	startup, ok := message.(*pgproto3.StartupMessage)
	if !ok {
		return nil, nil, errNoLogin
	}
	wire.Send(&pgproto3.AuthenticationCleartextPassword{})
	_ = wire.Flush()
	message, _ = wire.Receive()
	password, ok := message.(*pgproto3.PasswordMessage)
	if !ok || !m.valid(password.Password, startup.Parameters["user"], startup.Parameters["replication"] != "") {
		wire.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "28P01", Message: "PAM authentication failed"})
		return nil, nil, errors.Join(errNoLogin, wire.Flush())
	}
	cfg, err := pgconn.ParseConfig(m.backend.String())
	if err != nil {
		return nil, nil, err
	}
	cfg.RuntimeParams = startup.Parameters
	delete(cfg.RuntimeParams, "user")
	pg, err := pgconn.ConnectConfig(context.Background(), cfg)
	if err != nil {
		return nil, nil, err
	}
	// After a slow write pgx reads in the background, and would swallow the client's first answer.
	if err := pg.SyncConn(context.Background()); err != nil {
		return nil, nil, err
	}
	session, err := pg.Hijack()
	if err != nil {
		return nil, nil, err
	}
	wire.Send(&pgproto3.AuthenticationOk{})
	for name, value := range session.ParameterStatuses {
		wire.Send(&pgproto3.ParameterStatus{Name: name, Value: value})
	}
	wire.Send(&pgproto3.BackendKeyData{ProcessID: session.PID, SecretKey: session.SecretKey})
	wire.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
	_ = wire.Flush()
	return client, session.Conn, nil
}

// readMySQLPacket returns nil if the connection has ended.
func readMySQLPacket(conn net.Conn) []byte {
	var head [4]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return nil
	}
	body := make([]byte, binary.LittleEndian.Uint32(head[:])&0xffffff)
	if _, err := io.ReadFull(conn, body); err != nil {
		return nil
	}
	return body
}

func writeMySQLPacket(conn net.Conn, sequence uint32, parts ...[]byte) {
	body := slices.Concat(parts...)
	_, _ = conn.Write(append(binary.LittleEndian.AppendUint32(nil, uint32(len(body))|sequence<<24), body...))
}

func (m *mockRDS) logInMySQL(conn net.Conn) (client, server net.Conn, err error) {
	const sslBit, sslRequestSize = 0x08, 32 // the bit is in the second byte of the capabilities
	backend, err := net.Dial("tcp", m.backend.Host)
	if err != nil {
		return nil, nil, err
	}
	defer func() {
		if err != nil {
			_ = backend.Close()
		}
	}()
	greeting := readMySQLPacket(backend)
	_, fields, _ := bytes.Cut(greeting, []byte{0}) // what follows the server's version
	if len(fields) < 43 {
		return nil, nil, errNoLogin
	}
	fields[14] |= sslBit
	writeMySQLPacket(conn, 0, greeting)
	if len(readMySQLPacket(conn)) > sslRequestSize {
		m.t.Error("a login without TLS")
	}
	client = tls.Server(conn, m.tls)
	response := readMySQLPacket(client)
	if response == nil {
		return nil, nil, errNoLogin
	}
	user, rest, _ := bytes.Cut(response[sslRequestSize:], []byte{0})
	writeMySQLPacket(client, 3, []byte("\xfemysql_clear_password\x00"))
	if !m.valid(string(bytes.TrimSuffix(readMySQLPacket(client), []byte{0})), string(user), false) {
		writeMySQLPacket(client, 5, []byte("\xff\x15\x04#28000Access denied"))
		return nil, nil, errNoLogin
	}

	// The server gets the client's response with the real user and mysql_native_password's proof.
	password, _ := m.backend.User.Password()
	hash := sha1.Sum([]byte(password))
	twice := sha1.Sum(hash[:])
	proof := sha1.Sum(slices.Concat(fields[4:12], fields[31:43], twice[:]))
	for i := range proof {
		proof[i] ^= hash[i]
	}
	response[1] &^= sslBit
	writeMySQLPacket(backend, 1, response[:sslRequestSize], []byte(m.backend.User.Username()), []byte{0, sha1.Size}, proof[:], rest[1+int(rest[0]):])
	writeMySQLPacket(client, 5, readMySQLPacket(backend))
	return client, backend, nil
}
