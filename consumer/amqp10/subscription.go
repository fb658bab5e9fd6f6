package amqp10

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
	"github.com/postrider/postrider/internal/protocol/redelivery"
)

// subscription is a connection with the links that receive. It is never repaired: when it has
// ended, Receive makes another.
type subscription struct {
	// end closes lost, and makes the subscription hand back its messages. The first cause counts.
	end  context.CancelCauseFunc
	lost <-chan struct{}
	// ended gets the cause when the connection is closed and all goroutines have returned.
	ended chan error
	// setbacks are errors that end nothing. Their sender waits until Receive takes one, so the
	// consumer's back-off paces its next attempt.
	setbacks chan error
	arrived  chan struct{} // has a token if waiting has grown
	accepted chan struct{} // has a token if the server has accepted a request for messages
	log      *slog.Logger
	guard    *redelivery.Guard

	// The next fields are set before the first link is attached.
	cfg     Config
	conn    *amqp10conn.Conn
	address amqp10conn.Address
	// limit is set if the queue may have a delivery limit.
	limit *redelivery.Limit
	// longestHold is how long a message may stay in hand, or 0 for any time.
	longestHold time.Duration

	delivered atomic.Bool // since watch has last looked
	running   sync.WaitGroup
	attached  sync.RWMutex // read-locked for each link, so that the connection is closed last

	mu      sync.Mutex
	waiting []consumer.Delivery // bounded by the links' credit
}

func subscribe(cfg Config, guard *redelivery.Guard, log *slog.Logger) *subscription {
	ctx, end := context.WithCancelCause(context.Background())
	s := &subscription{
		end: end, lost: ctx.Done(), ended: make(chan error, 1), setbacks: make(chan error),
		arrived: make(chan struct{}, 1), accepted: make(chan struct{}, 1), log: log, guard: guard,
	}
	go func() {
		s.run(ctx, cfg)
		s.ended <- context.Cause(ctx)
	}()
	return s
}

func (s *subscription) run(ctx context.Context, cfg Config) {
	conn, err := amqp10conn.Dial(ctx, cfg.settings())
	if err != nil {
		s.end(fmt.Errorf("connect: %w", err))
		return
	}
	s.conn, s.cfg = conn, cfg.withDefaults(conn)
	s.running.Go(func() {
		if err := s.prepare(); err != nil {
			s.end(err)
			return
		}
		if conn.Server != amqp10conn.ServiceBus || cfg.Shared {
			s.end(s.receiveQueue(ctx))
			return
		}
		for range s.cfg.Sessions {
			s.running.Go(func() { s.end(s.receiveSessions(ctx)) })
		}
	})
	<-ctx.Done()
	if !errors.Is(context.Cause(ctx), errClosed) {
		conn.Leave()
	}
	s.attached.Lock()
	conn.Close() // which ends the requests that are still waiting
	s.attached.Unlock()
	s.running.Wait()
}

// prepare gets access to the queue, and refuses one that would lose or reorder events.
func (s *subscription) prepare() (err error) {
	if s.cfg.Queue == "" {
		return errNoQueue
	}
	if s.address, err = s.conn.Address(s.cfg.Queue); err != nil {
		return err
	}
	if s.address.Queue == "" {
		return errclass.Hint(errors.New("it is a topic or an exchange, which keeps nothing while the consumer is down"), "name a durable queue that is bound to it")
	}
	switch s.conn.Server {
	case amqp10conn.ServiceBus:
		if err := s.assumeLimit(serviceBusLimit); err != nil {
			return err
		}
		if err := s.conn.Authorize(s.address.Name); err != nil {
			return err
		}
		return s.conn.Authorize(amqp10conn.Management(s.address.Name))
	case amqp10conn.RabbitMQ:
		return s.checkRabbitMQ()
	}
	if strings.Contains(s.address.Name, "::") { // the queue of a topic is not of the kind "queue"
		s.address.Capabilities = nil
	}
	if s.conn.Server == amqp10conn.Artemis {
		return s.liftArtemisLimit()
	}
	return s.assumeLimit(redelivery.Limit{Remedy: "make sure that the server has no delivery limit"})
}

// serviceBusLimit is the default of Service Bus, which the client assumes because it cannot read the limit there.
var serviceBusLimit = redelivery.Limit{Default: 10, Remedy: "set the MaxDeliveryCount of the queue or subscription to 2147483647"}

// assumeLimit makes the links take care of a delivery limit that cannot be read.
func (s *subscription) assumeLimit(limit redelivery.Limit) error {
	if s.cfg.DeliveryLimitLifted {
		return nil
	}
	s.limit = &limit
	return s.guard.Check(limit)
}

func (s *subscription) checkRabbitMQ() error {
	queue, err := s.conn.DescribeQueue(s.address)
	switch {
	case err != nil:
		return err
	case queue.Stream:
		return errclass.Hint(errors.New("it is a stream, so events published while the consumer is down would be skipped"), "use a quorum or classic queue")
	case queue.Quorum:
		s.longestHold = consumerTimeout(queue) * 9 / 10
	}
	var limit error
	if queue.Quorum && !s.cfg.DeliveryLimitLifted {
		limit = redelivery.CheckQuorumQueue(queue.Arguments[redelivery.RabbitMQArgument], true)
	}
	if !queue.SingleActiveConsumer && !s.cfg.Shared {
		return redelivery.RefuseUnordered(limit)
	}
	return limit
}

// consumerTimeout returns the time after which a quorum queue takes back a message, unless a policy or
// the server's configuration has changed it. Since RabbitMQ 4.3, the link then stays open and gets no
// more messages. The client library does not report that, so the client attaches anew in good time.
func consumerTimeout(queue amqp10conn.Queue) time.Duration {
	if ms, err := strconv.ParseInt(fmt.Sprint(queue.Arguments["x-consumer-timeout"]), 10, 32); err == nil && ms > 0 {
		return time.Duration(ms) * time.Millisecond
	}
	return 30 * time.Minute
}

var errHeldTooLong = errors.New("a message was in hand for nearly the server's consumer timeout, so all messages are received anew")

// receiveQueue receives on one link until the subscription ends.
func (s *subscription) receiveQueue(ctx context.Context) error {
	attach := s.attach
	if s.conn.Server == amqp10conn.Artemis {
		attach = func() (*amqp.Session, *amqp.Receiver, error) { return s.attachToArtemis(ctx) }
	}
	session, receiver, err := attach()
	if s.conn.Server == amqp10conn.ServiceBus && amqp10conn.Condition(err) == amqp.ErrCondNotAllowed {
		return errclass.Hint(amqp10conn.Explain(err), "if the queue or subscription has sessions, do not set Shared (shared=true)")
	}
	if err != nil {
		return err
	}
	signal(s.accepted)
	if s.conn.Server != amqp10conn.ServiceBus {
		s.running.Go(func() { s.watch(ctx) })
	}
	s.attached.RLock()
	defer s.attached.RUnlock()
	l := newLink(s, receiver, s.cfg.Prefetch)
	l.refills = true
	s.end(l.receive(ctx))
	if s.conn.Server == amqp10conn.ServiceBus {
		l.unlockMessages()
	}
	// The server answers these after the acknowledgements that were sent before.
	_ = s.conn.Do(receiver.Close)
	_ = s.conn.Do(session.Close)
	return nil
}

// attach opens a link to the queue, in a session of its own, and gives it no credit.
func (s *subscription) attach() (*amqp.Session, *amqp.Receiver, error) {
	session, err := s.conn.Session()
	if err != nil {
		return nil, nil, err
	}
	receiver, err := s.conn.NewReceiver(session, s.address, 0, amqp.ReceiverOptions{})
	if err != nil {
		_ = s.conn.Do(session.Close)
		return nil, nil, err
	}
	return session, receiver, nil
}

// attachAndDetach finds out whether the queue accepts a further link.
func (s *subscription) attachAndDetach() error {
	session, receiver, err := s.attach()
	if err != nil {
		return err
	}
	defer s.conn.Do(session.Close) //nolint:errcheck // the question has its answer
	return s.conn.Do(receiver.Close)
}

// watch probes a node that sends no messages, because heartbeats also come from one that cannot
// deliver. A probe without an answer aborts the connection, and two refusals end the subscription.
func (s *subscription) watch(ctx context.Context) {
	failedBefore := false
	for xtime.Sleep(ctx, s.conn.Timeout()/2) {
		var err error
		if !s.delivered.Swap(false) {
			err = s.probe()
		}
		if err != nil && failedBefore {
			s.end(err)
		}
		failedBefore = err != nil
	}
}

// probe begins a session. On RabbitMQ it also attaches a link without credit, for which a quorum queue
// needs its majority. Other servers might refuse such a link, or assign message groups to it.
func (s *subscription) probe() error {
	if s.conn.Server == amqp10conn.RabbitMQ {
		return s.attachAndDetach()
	}
	session, err := s.conn.Session()
	if err != nil {
		return err
	}
	_ = s.conn.Do(session.Close) // the probe has its answer
	return nil
}

func (s *subscription) offer(d consumer.Delivery) {
	s.delivered.Store(true)
	s.mu.Lock()
	s.waiting = append(s.waiting, d)
	s.mu.Unlock()
	signal(s.arrived)
}

func signal(tokens chan<- struct{}) {
	select {
	case tokens <- struct{}{}:
	default:
	}
}

// take returns up to limit waiting messages, and none once they are lost.
func (s *subscription) take(limit int) []consumer.Delivery {
	select {
	case <-s.lost:
		return nil
	default:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n := min(limit, len(s.waiting))
	taken := slices.Clone(s.waiting[:n])
	clear(s.waiting[:n])
	s.waiting = s.waiting[n:]
	return taken
}
