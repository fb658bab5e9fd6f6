package mysqlserver

import (
	"context"
	"database/sql/driver"
	"net"

	"github.com/go-sql-driver/mysql"
)

type socketKey struct{}

// OwnSockets lets trackers close the sockets to a server that they leave. Otherwise a statement on a
// silent server waits for its timeout. It replaces the driver's dialer for the whole process, so only
// the command calls it: an application may have registered its own.
func OwnSockets() {
	mysql.RegisterDialContext("tcp", func(ctx context.Context, address string) (net.Conn, error) {
		socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if c, ok := ctx.Value(socketKey{}).(*tracked); ok {
			c.socket = socket
		}
		return socket, err
	})
}

// trackable makes connections that [track] can add to a tracker.
type trackable struct{ driver.Connector }

func (t trackable) Connect(ctx context.Context) (driver.Conn, error) {
	c := &tracked{noteClosed: func() {}}
	conn, err := t.Connector.Connect(context.WithValue(ctx, socketKey{}, c))
	if err != nil {
		return nil, err
	}
	c.session = conn.(session)
	return c, nil
}

// end spares the socket of a witness, which [Offer] has marked as ended.
func (c *tracked) end() {
	wasEnded := c.ended.Swap(true)
	if !wasEnded && c.socket != nil {
		_ = c.socket.Close()
	}
}
