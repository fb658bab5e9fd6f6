package redis

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/postrider/postrider/broker/internal/roundtrip"
)

// link is a client of go-redis with one connection, which one call uses at a
// time. So the call can close it when its context ends: the client itself stops
// at deadlines only.
type link struct {
	addr   string
	client *goredis.Client
	// life ends with the link, and with it a dial on its way.
	life context.Context //nolint:containedctx // it is no call's
	stop context.CancelFunc
	// socket is the last one that was dialed.
	socket atomic.Pointer[net.Conn]
	// server is the run id of the server that the connection has reached.
	server atomic.Pointer[string]
	// roundTrip is measured on the greeting and on each pipeline.
	roundTrip roundtrip.Quickest
	// up is set when a connection has passed its greeting.
	up atomic.Bool
	// dead is set when the link must not be used again.
	dead atomic.Bool
	// refused is why the last dial failed.
	refused atomic.Pointer[error]
	// release frees the place in the pool that the link's current user reserved.
	release func()
}

// login says who to be on a new connection.
type login func(context.Context) (user, password string, err error)

func (nw *network) newLink(addr string, db int, who login) *link {
	l := &link{addr: addr}
	l.life, l.stop = context.WithCancel(context.Background())
	l.client = goredis.NewClient(&goredis.Options{
		Addr:                       addr,
		Dialer:                     func(context.Context, string, string) (net.Conn, error) { return l.dial(nw), nil },
		CredentialsProviderContext: who, AuthEmptyPassword: true,
		DB: db,
		OnConnect: func(ctx context.Context, conn *goredis.Conn) error {
			if err := l.identify(ctx, conn); err != nil {
				return err
			}
			return l.greet(ctx, conn, nw.cfg.Name)
		},
		// What is tried again is the relay's decision.
		MaxRetries: -1, DialerRetries: 1,
		// The call's context ends what hangs.
		ReadTimeout: -1, WriteTimeout: -1,
		PoolSize: 1, PipelinePoolSize: -1,
		// Servers and firewalls end idle connections. The client notices that
		// before it writes, but for TLS.
		ConnMaxIdleTime: time.Minute,
		ReadBufferSize:  32 << 10, WriteBufferSize: 64 << 10,
		// Version 3 of the protocol looks for notifications before each answer.
		Protocol: 2, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	return l
}

// greet names the connection, where the user may do that.
func (l *link) greet(ctx context.Context, conn *goredis.Conn, name string) error {
	began := time.Now()
	if err := conn.ClientSetName(ctx, name).Err(); err != nil && !isAnswer(err) {
		return err
	}
	l.roundTrip.Forget()
	l.roundTrip.Note(time.Since(began))
	l.up.Store(true)
	return nil
}

// dial never fails for the client, which would write that to the standard error
// and then dial by itself once a second: it gets a connection that is broken.
func (l *link) dial(nw *network) net.Conn {
	ctx, cancel := context.WithTimeout(l.life, nw.cfg.ConnectTimeout)
	defer cancel()
	conn, err := nw.cfg.dial(ctx, l.addr)
	if err != nil {
		l.refused.Store(&err)
		return broken{err}
	}
	l.refused.Store(nil)
	raw := conn
	if secure, ok := conn.(*tls.Conn); ok {
		raw = secure.NetConn() // TLS would say goodbye first, and wait for that
	}
	l.socket.Store(&raw)
	if l.life.Err() != nil { // end may have looked before the socket was there
		_ = raw.Close()
	}
	return conn
}

// end cuts the connection, whatever hangs in it.
func (l *link) end() {
	l.stop()
	if socket := l.socket.Load(); socket != nil {
		_ = (*socket).Close()
	}
}

func (l *link) dialError() error {
	if err := l.refused.Load(); err != nil {
		return *err
	}
	return nil
}

// cutAfter ends the link with ctx, until the returned function is called.
func (l *link) cutAfter(ctx context.Context) (stop func()) {
	cancel := context.AfterFunc(ctx, func() {
		l.dead.Store(true)
		l.end()
	})
	return func() {
		if !cancel() { // it runs at this moment, or has run
			l.dead.Store(true)
		}
	}
}

func (l *link) close() {
	l.end()
	_ = l.client.Close()
}

// broken is a connection that could not be made.
type broken struct{ err error }

func (c broken) Read([]byte) (int, error)         { return 0, c.err }
func (c broken) Write([]byte) (int, error)        { return 0, c.err }
func (c broken) Close() error                     { return nil }
func (c broken) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (c broken) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (c broken) SetDeadline(time.Time) error      { return nil }
func (c broken) SetReadDeadline(time.Time) error  { return nil }
func (c broken) SetWriteDeadline(time.Time) error { return nil }
