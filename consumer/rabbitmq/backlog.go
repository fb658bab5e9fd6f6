package rabbitmq

import (
	"context"
)

// Backlog returns the number of messages that are ready in the queue. It opens a connection of
// its own, and may be called during Receive.
func (c *Client) Backlog(ctx context.Context) (int64, error) {
	var messages int
	done := make(chan error, 1)
	go func() { // the library knows no context
		var err error
		messages, err = countReady(c.cfg)
		done <- err
	}()
	select {
	case err := <-done:
		return int64(messages), err
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

func countReady(cfg Config) (messages int, _ error) {
	conn, err := cfg.dial()
	if err != nil {
		return 0, err
	}
	s := &subscription{conn: conn, silence: silence(conn)}
	defer s.hangUp()
	err = s.ask(func() error {
		channel, err := conn.Channel()
		if err != nil {
			return err
		}
		queue, err := channel.QueueDeclarePassive(cfg.Queue, true, false, false, false, nil)
		messages = queue.Messages
		return err
	})
	return messages, err
}
