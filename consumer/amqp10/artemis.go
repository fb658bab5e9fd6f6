package amqp10

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
	"github.com/postrider/postrider/internal/protocol/redelivery"
)

// When a connection breaks, Artemis puts its messages back while it may still be about to send
// one of them. If another consumer has credit then, two threads write to that consumer's link.
// A message can jump ahead, stay unsent, or be merged with the next. Neither message groups nor
// an exclusive queue prevent that, and the client cannot tell all such messages from good ones.
// So a queue must admit one consumer at a time, and the next must wait before it gives credit.
const (
	// handoverPause is the time between attaching a link and giving it credit. The server
	// normally finishes with a broken connection within a few milliseconds.
	handoverPause = 250 * time.Millisecond
	// standbyInterval is how often a client asks for a queue that has its consumer.
	// A standby therefore takes over about that long after the active process has ended.
	standbyInterval = time.Second
)

var artemisLimit = redelivery.Limit{Default: 10, Remedy: "set the address's max-delivery-attempts to -1 and its redelivery-delay to 0"}

// liftArtemisLimit changes the settings with which Artemis removes a message after failed deliveries, or
// lets later ones pass it. Reading them needs the same permission as changing them. They apply to all
// queues of an address, so those of a shared address stay as they are.
func (s *subscription) liftArtemisLimit() error {
	if s.cfg.DeliveryLimitLifted {
		return nil
	}
	settings, err := s.conn.AddressSettings(s.address.Name)
	if err != nil {
		return s.assumeLimit(artemisLimit)
	}
	changes := map[string]any{}
	if fmt.Sprint(settings["maxDeliveryAttempts"]) != "-1" {
		changes["maxDeliveryAttempts"] = -1
	}
	if delay := settings["redeliveryDelay"]; delay != nil && fmt.Sprint(delay) != "0" && !s.cfg.Shared {
		changes["redeliveryDelay"] = 0
	}
	if len(changes) == 0 {
		return nil
	}
	if own, err := s.conn.OwnsAddress(s.address.Name); err != nil || !own {
		_, delays := changes["redeliveryDelay"]
		return s.acceptSharedAddress(settings, delays)
	}
	if err := s.conn.ChangeAddressSettings(s.address.Name, changes); err != nil {
		return errclass.Hint(fmt.Errorf("its address has a delivery limit or a redelivery delay, which could not be removed: %w", err), artemisLimit.Remedy)
	}
	s.log.Info("changed the address's settings, so that Artemis neither drops nor delays a redelivery", "queue", s.cfg.Queue, "settings", changes)
	return nil
}

// acceptSharedAddress takes care of the address's delivery limit. It refuses settings against which
// the precautions do not help.
//
// With a limit of 10 or more, the client reads the queue and takes the precautions of package
// redelivery. Config.Shared makes it accept a redelivery delay, but not a lower limit.
func (s *subscription) acceptSharedAddress(settings map[string]any, delays bool) error {
	limit := artemisLimit
	if attempts, err := strconv.Atoi(fmt.Sprint(settings["maxDeliveryAttempts"])); err == nil {
		limit.Default = attempts
	}
	var objections []string
	if delays {
		objections = append(objections, "a redelivery delay, which would break the order of keys")
	}
	if limit.Default >= 0 && limit.Default < artemisLimit.Default {
		objections = append(objections, fmt.Sprintf("a limit of %d deliveries, which a few broken connections would use up", limit.Default))
	}
	if objections == nil {
		return s.assumeLimit(limit)
	}
	return errclass.Hint(fmt.Errorf("its address has %s; the client leaves that alone, because other queues can share the address", strings.Join(objections, ", and ")),
		"divert the events to an address that has only this queue; or, for all queues of the address, "+limit.Remedy)
}

// attachToArtemis is attach for Artemis. It limits the queue to one consumer, or refuses it.
func (s *subscription) attachToArtemis(ctx context.Context) (*amqp.Session, *amqp.Receiver, error) {
	for limited := false; ; limited = true {
		session, receiver, err := s.awaitTurn(ctx)
		if err != nil {
			return nil, nil, err
		}
		if s.cfg.Shared {
			xtime.Sleep(ctx, handoverPause)
			return session, receiver, context.Cause(ctx)
		}
		// Reading the queue's settings would need the permission to manage the server. A second link
		// shows as much, and Artemis assigns no message group to a link without credit.
		switch err := s.attachAndDetach(); {
		case amqp10conn.AtConsumerLimit(err):
			xtime.Sleep(ctx, handoverPause)
			return session, receiver, context.Cause(ctx)
		case err != nil:
			return nil, nil, err
		}
		_ = s.conn.Do(receiver.Close) // the next request reports a broken connection
		_ = s.conn.Do(session.Close)
		if limited {
			return nil, nil, s.refuseSeveralConsumers(errors.New("the change had no effect"))
		}
		if err := s.conn.AdmitOneConsumer(s.address.Name); err != nil {
			return nil, nil, s.refuseSeveralConsumers(err)
		}
		s.log.Info("set the queue's max-consumers to 1, which keeps the order of keys", "queue", s.cfg.Queue)
	}
}

func (s *subscription) refuseSeveralConsumers(cause error) error {
	name := s.address.Name[strings.LastIndex(s.address.Name, ":")+1:]
	return errclass.Hint(fmt.Errorf("it admits several consumers, so a broken connection could reorder or lose events, and the client could not limit it: %v", amqp10conn.Explain(cause)), //nolint:errorlint // the hint below replaces that of the cause
		fmt.Sprintf(`declare it in broker.xml as <queue name='%s' max-consumers='1'/>, or set Shared (shared=true) if order does not matter`, name))
}

// awaitTurn attaches, and stands by for as long as the queue admits no further consumer.
func (s *subscription) awaitTurn(ctx context.Context) (*amqp.Session, *amqp.Receiver, error) {
	session, receiver, err := s.attach()
	if !amqp10conn.AtConsumerLimit(err) {
		return session, receiver, err
	}
	s.log.Info("standing by: the queue has as many consumers as it admits", "queue", s.cfg.Queue)
	for amqp10conn.AtConsumerLimit(err) {
		signal(s.accepted)
		if !xtime.Sleep(ctx, standbyInterval) {
			return nil, nil, context.Cause(ctx)
		}
		session, receiver, err = s.attach()
	}
	if err == nil {
		s.log.Info("taking over the queue", "queue", s.cfg.Queue)
	}
	return session, receiver, err
}
