package amqp10conn

import (
	"errors"
	"time"

	"github.com/Azure/go-amqp"
)

// Management returns the address at which Service Bus renews an entity's locks. It needs
// [Conn.Authorize] like the entity itself.
func Management(entity string) string { return entity + "/$management" }

var errNoExpiry = errors.New("the server's reply does not say when the lock expires")

// RenewSessionLock extends the lock that a link has on a Service Bus session.
func (c *Conn) RenewSessionLock(link *amqp.Receiver, session string) (until time.Time, err error) {
	reply, err := c.renew(link, "com.microsoft:renew-session-lock", map[string]any{"session-id": session})
	until, ok := reply["expiration"].(time.Time)
	if err == nil && !ok {
		err = errNoExpiry
	}
	return until, err
}

// RenewMessageLock extends the lock on a message from a Service Bus entity without sessions.
func (c *Conn) RenewMessageLock(link *amqp.Receiver, m *amqp.Message) (until time.Time, err error) {
	// The delivery tag is the lock token as a .NET GUID, whose first three fields are little-endian.
	var token amqp.UUID
	copy(token[:], m.DeliveryTag)
	for _, pair := range [][2]int{{0, 3}, {1, 2}, {4, 5}, {6, 7}} {
		token[pair[0]], token[pair[1]] = token[pair[1]], token[pair[0]]
	}
	reply, err := c.renew(link, "com.microsoft:renew-lock", map[string]any{"lock-tokens": []amqp.UUID{token}})
	if err != nil {
		return until, err
	}
	if times, _ := reply["expirations"].([]time.Time); len(times) > 0 {
		return times[0], nil
	}
	return until, errNoExpiry
}

func (c *Conn) renew(link *amqp.Receiver, operation string, body map[string]any) (map[string]any, error) {
	reply, err := c.operate(Management(link.Address()), map[string]any{
		"operation": operation, "associated-link-name": link.LinkName(),
		"server-timeout": uint32(c.settings.Timeout.Milliseconds() * 3 / 4),
	}, body)
	fields, _ := reply.(map[string]any)
	return fields, err
}
