package binlog

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"testing"

	"github.com/go-sql-driver/mysql"
)

func packet(sequence byte, payload string) []byte {
	header := binary.LittleEndian.AppendUint32(nil, uint32(len(payload))|uint32(sequence)<<24)
	return append(header, payload...)
}

// askForToken plays a server that wants the password itself, as one with IAM logins does. It
// returns what it was given.
func askForToken(conn net.Conn, secure *tls.Config) (token string) {
	defer conn.Close()
	const capabilities = "\x01\x8a\x2d\x02\x00\x08\x00" // protocol 4.1, TLS and plugins, around charset and status
	_, _ = conn.Write(packet(0, "\x0a8.4.0\x00\x01\x00\x00\x00saltsalt\x00"+capabilities+"\x15"+string(make([]byte, 10))+"saltsaltsalt\x00mysql_native_password\x00"))
	sequence := byte(2)
	if answer, _ := forward(io.Discard, conn); len(answer) > 1 && binary.LittleEndian.Uint16(answer)&clientSSL != 0 {
		conn = tls.Server(conn, secure)
		_, _ = forward(io.Discard, conn)
		sequence++
	}
	_, _ = conn.Write(packet(sequence, "\xfemysql_clear_password\x00"))
	given, _ := forward(io.Discard, conn)
	_, _ = conn.Write(packet(sequence+2, "\x00\x00\x00\x02\x00\x00\x00"))
	_, _ = io.Copy(io.Discard, conn)
	return string(given)
}

func TestConnect_SendsATokenOnlyWhereThatIsAllowed(t *testing.T) {
	certificate, err := pipeCertificate()
	if err != nil {
		t.Fatal(err)
	}
	errStranger := errors.New("not our server")
	trusting := &tls.Config{InsecureSkipVerify: true}
	doubting := &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(tls.ConnectionState) error { return errStranger }}
	for name, c := range map[string]struct {
		tls     *tls.Config
		allowed bool
		token   string
		err     error
	}{
		"allowed":          {trusting, true, "token\x00", nil},
		"not allowed":      {trusting, false, "", mysql.ErrCleartextPassword},
		"without TLS":      {nil, false, "", mysql.ErrCleartextPassword},
		"a wrong identity": {doubting, true, "", errStranger},
	} {
		t.Run(name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()
			given := make(chan string, 1)
			go func() {
				if conn, err := listener.Accept(); err == nil {
					given <- askForToken(conn, &tls.Config{Certificates: []tls.Certificate{certificate}})
				}
			}()
			cfg := mysql.NewConfig()
			cfg.Net, cfg.Addr, cfg.User, cfg.Passwd = "tcp", listener.Addr().String(), "relay", "token"
			cfg.TLS, cfg.AllowCleartextPasswords, cfg.Logger = c.tls, c.allowed, &mysql.NopLogger{}
			conn, err := Connect(t.Context(), cfg)
			if err == nil {
				conn.Close()
			}
			if token := <-given; token != c.token || !errors.Is(err, c.err) {
				t.Errorf("the server got %q, error %v; want %q, %v", token, err, c.token, c.err)
			}
		})
	}
}
