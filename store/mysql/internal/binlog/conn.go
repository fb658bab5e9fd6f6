package binlog

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"database/sql/driver"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"
)

// Conn is a session that can be turned into a stream of the log.
//
// The driver does not give out its TLS connection. So Conn owns the connection to the server,
// and the driver reaches it through a pipe in memory until Dump closes that pipe:
//
//	driver ◄── pipe ──► bridge ◄── network, with the configured TLS ──► server
//
// If the driver asks for TLS, the pipe gets TLS too. The driver then knows that the
// connection is encrypted, which decides how it sends a password.
type Conn struct {
	// Session runs statements until Dump is called.
	Session driver.Conn

	socket  net.Conn
	server  net.Conn // socket, or TLS on it; the bridge owns it until it has ended
	pipe    net.Conn // the bridge's end
	bridged func() error
}

// Connect logs in. cfg must not ask for compression.
func Connect(ctx context.Context, cfg *mysql.Config) (*Conn, error) {
	socket, err := new(net.Dialer).DialContext(ctx, cfg.Net, cfg.Addr)
	if err != nil {
		return nil, err
	}
	driversEnd, pipe := net.Pipe()
	c := &Conn{socket: socket, server: socket, pipe: pipe}
	ended := make(chan error, 1)
	c.bridged = sync.OnceValue(func() error { return <-ended })
	go func() { ended <- c.bridge(cfg.TLS) }()

	piped := cfg.Clone()
	piped.DialFunc = func(context.Context, string, string) (net.Conn, error) { return driversEnd, nil }
	if cfg.TLS != nil {
		piped.TLS = &tls.Config{InsecureSkipVerify: true} //nolint:gosec // the peer is the bridge, which verifies the server
	}
	connector, err := mysql.NewConnector(piped)
	if err == nil {
		c.Session, err = connector.Connect(ctx)
	}
	if err == nil {
		return c, nil
	}
	c.Close()
	if _, answered := errors.AsType[*mysql.MySQLError](err); !answered && c.bridged() != nil {
		return nil, c.bridged() // the driver only saw its pipe close
	}
	return nil, err
}

// Close ends the connection.
func (c *Conn) Close() {
	if c.Session != nil {
		_ = c.Session.Close() // it says goodbye to the server if the pipe is still open
	}
	_ = c.socket.Close()
	_ = c.detach()
}

// detach ends the bridge and leaves the connection to the server open.
func (c *Conn) detach() error {
	_ = c.pipe.Close()
	return c.bridged()
}

// bridge passes bytes between the driver and the server. It returns nil if either of them
// or this process has closed the connection.
func (c *Conn) bridge(secure *tls.Config) error {
	client, err := c.negotiate(secure)
	var sending sync.WaitGroup
	if err == nil {
		sending.Go(func() {
			_, _ = io.Copy(c.server, client)         // a broken connection fails the read too
			_ = c.socket.SetReadDeadline(time.Now()) // ends the copy below
		})
		_, err = io.Copy(client, c.server)
	}
	_ = c.pipe.Close()
	sending.Wait()
	for _, closed := range []error{io.EOF, io.ErrClosedPipe, net.ErrClosed, os.ErrDeadlineExceeded} {
		if errors.Is(err, closed) {
			return nil
		}
	}
	return err
}

// clientSSL is the capability with which a client asks for TLS.
const clientSSL = 1 << 11

// negotiate passes on the greeting and its answer, and starts TLS on both sides if the answer
// asks for it. The driver cannot send a password before the server is verified.
func (c *Conn) negotiate(secure *tls.Config) (client net.Conn, err error) {
	if _, err := forward(c.pipe, c.socket); err != nil {
		return nil, err
	}
	answer, err := forward(c.socket, c.pipe)
	if err != nil || len(answer) < 2 || binary.LittleEndian.Uint16(answer)&clientSSL == 0 {
		return c.pipe, err
	}
	server := tls.Client(c.socket, secure)
	if err := server.Handshake(); err != nil {
		return nil, err
	}
	c.server = server
	certificate, err := pipeCertificate()
	if err != nil {
		return nil, err
	}
	// A session ticket would block the pipe, which has no buffer.
	near := tls.Server(c.pipe, &tls.Config{Certificates: []tls.Certificate{certificate}, SessionTicketsDisabled: true})
	return near, near.Handshake()
}

// forward passes on one packet and returns its payload.
func forward(to io.Writer, from io.Reader) ([]byte, error) {
	header := make([]byte, packetHeader)
	if _, err := io.ReadFull(from, header); err != nil {
		return nil, err
	}
	payload := make([]byte, payloadLength(header))
	if _, err := io.ReadFull(from, payload); err != nil {
		return nil, err
	}
	_, err := to.Write(slices.Concat(header, payload))
	return payload, err
}

// pipeCertificate makes a certificate that nobody verifies and that never leaves the process.
func pipeCertificate() (tls.Certificate, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	var blank x509.Certificate
	der, err := x509.CreateCertificate(rand.Reader, &blank, &blank, public, private)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, err
}
