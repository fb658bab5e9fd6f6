package amqp10

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
)

// A link to Service Bus with an empty session filter locks the next session that has messages.
// The link then has one turn: it gets one window of messages, and is detached when all that
// arrived are acknowledged and no more come. Busy keys therefore cannot starve the others.
// Detaching counts no delivery for the messages that it gives back.

const (
	sessionFilter     = "com.microsoft:session-filter"
	sessionFilterCode = 0x137000000C

	// acceptWait is how long the server holds a request for a session if none is free.
	acceptWait = 30 * time.Second
	// firstWait is how long a turn waits for its first message, and linger for each further one.
	firstWait = 5 * time.Second
	linger    = 100 * time.Millisecond
)

// receiveSessions holds one session at a time until the subscription ends.
func (s *subscription) receiveSessions(ctx context.Context) error {
	channel, err := s.conn.Session()
	if err != nil {
		return err
	}
	for ctx.Err() == nil {
		receiver, id, err := s.accept(channel)
		if err == nil {
			s.turn(ctx, receiver, id)
			continue
		}
		switch amqp10conn.Condition(err) {
		case amqp10conn.Timeout: // no session is free
			signal(s.accepted)
		case amqp10conn.ServerBusy, amqp10conn.OperationCancelled, "com.microsoft:session-cannot-be-locked":
			select {
			case s.setbacks <- err:
			case <-ctx.Done():
			}
		case amqp.ErrCondNotAllowed:
			return errclass.Hint(amqp10conn.Explain(err), "order needs a queue or subscription that was created with sessions; set Shared (shared=true) if order does not matter")
		default:
			return err
		}
	}
	return nil
}

func (s *subscription) accept(channel *amqp.Session) (receiver *amqp.Receiver, id string, err error) {
	receiver, err = s.conn.NewReceiver(channel, s.address, acceptWait, amqp.ReceiverOptions{
		Filters:    []amqp.LinkFilter{amqp.NewLinkFilter(sessionFilter, sessionFilterCode, nil)},
		Properties: map[string]any{"com.microsoft:timeout": uint32(acceptWait.Milliseconds())},
	})
	if err != nil {
		return nil, "", err
	}
	id, ok := receiver.LinkSourceFilterValue(sessionFilter).(string)
	if !ok { // a refusal can follow the attach
		return nil, "", errors.Join(errors.New("the server named no session"), s.conn.Do(receiver.Close))
	}
	return receiver, id, nil
}

// turn receives from a locked session, and then releases it.
func (s *subscription) turn(ctx context.Context, receiver *amqp.Receiver, id string) {
	s.attached.RLock()
	defer s.attached.RUnlock()
	ctx, finish := context.WithCancel(ctx)
	defer finish()

	l := newLink(s, receiver, max(s.cfg.Prefetch/s.cfg.Sessions, 1))
	idle := time.AfterFunc(firstWait, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.empty() {
			finish()
		}
	})
	defer idle.Stop()
	l.emptied = func() {
		if l.credit == 0 {
			finish()
		} else {
			idle.Reset(linger)
		}
	}
	s.running.Go(func() {
		if err := keepLock(ctx, lockedUntil(receiver), func() (time.Time, error) { return s.conn.RenewSessionLock(receiver, id) }); err != nil {
			s.end(err)
		}
	})
	if err := l.receive(ctx); ctx.Err() == nil {
		s.end(err)
	}
	_ = s.conn.Do(receiver.Close) // the next attach reports a broken connection
}

// lockedUntil reads the end of a session's first lock, which is given in .NET's ticks.
func lockedUntil(receiver *amqp.Receiver) time.Time {
	const unixEpoch, perMillisecond = 621_355_968_000_000_000, 10_000
	ticks, _ := receiver.Properties()["com.microsoft:locked-until-utc"].(int64)
	return time.UnixMilli((ticks - unixEpoch) / perMillisecond)
}

// statusLockLost answers the renewal of a lock that has expired.
const statusLockLost = http.StatusGone

// keepLock renews a lock until ctx ends, and returns nil then. It waits for a third of the
// lock's remaining time, so that a failed renewal is followed by others. The bounds of that wait
// allow for a clock that differs from the server's.
func keepLock(ctx context.Context, until time.Time, renew func() (time.Time, error)) error {
	for xtime.Sleep(ctx, min(max(time.Until(until)/3, time.Second), 20*time.Second)) {
		next, err := renew()
		switch status := amqp10conn.Status(err); {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			until = next
		case status == statusLockLost: // the server's text can quote the session id
			return errclass.Hint(&amqp10conn.StatusError{Code: status, Text: "a lock expired before it was renewed"}, "raise the lock duration of the queue or subscription")
		case status >= http.StatusInternalServerError, status == http.StatusRequestTimeout, amqp10conn.Condition(err) == amqp10conn.ServerBusy:
		default:
			return fmt.Errorf("renew a lock: %w", err)
		}
	}
	return nil
}
