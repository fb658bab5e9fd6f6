package handlerstream

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/postrider/postrider/internal/contract/destination"
	"github.com/postrider/postrider/internal/receive/calls"
	"github.com/postrider/postrider/internal/receive/typetable"
	"github.com/postrider/postrider/relay"
)

var errEnded = calls.ErrGone

// Stream is the relay's end of the two pipes, and the [relay.Broker] that stands for the handler.
// It is safe for concurrent use.
type Stream struct {
	// Hosts lets the pause of a topic hold all its queues, as it does for a webhook.
	destination.Hosts

	in          *reader
	out         *writer
	calls, jobs *calls.Pool               // the same, unless jobs have places of their own
	withJobs    sync.Map                  // the names of the destinations that have used those
	types       typetable.Table[struct{}] // empty if one function gets all events

	ended chan struct{}
	err   error // why it has ended
}

// Open reads the application's first frame. No call ends until Run runs.
func Open(in io.Reader, out io.Writer) (*Stream, error) {
	s := &Stream{in: newReader(in), out: newWriter(out), ended: make(chan struct{})}
	start, err := s.in.next()
	if err != nil {
		return nil, fmt.Errorf("open the handler's stream: %w", err)
	}
	if start.Kind != kindStart {
		return nil, fmt.Errorf("open the handler's stream: %w: it is not a start", errBroken)
	}
	s.Hosts = destination.NewHosts(func(relay.Event) string { return "" }, false)
	s.calls = s.newPool(start.Concurrency, start.Ahead && start.JobConcurrency <= 0)
	s.jobs = s.calls
	if start.JobConcurrency > 0 {
		s.jobs = s.newPool(start.JobConcurrency, false)
	}
	for _, name := range start.Running {
		s.poolOf(name).Adopt(name)
	}
	for _, rule := range start.Types {
		s.types.Add(rule.Type, typetable.Entry[struct{}]{Ignored: rule.Ignored})
	}
	return s, nil
}

func (s *Stream) newPool(places int, ahead bool) *calls.Pool {
	return calls.New(calls.Config{
		Places: places, Hung: errHung, TimeoutHint: "raise the relay's timeout, or do less in one event", Ahead: ahead, Gone: s.ended,
		Notify: func(kind, name string) { s.out.queue([]byte(`{"kind":"`+kind+`","call":"`+name+`"}`), nil) },
	})
}

func (s *Stream) poolOf(name string) *calls.Pool {
	if strings.HasPrefix(name, jobPrefix) {
		return s.jobs
	}
	return s.calls
}

// Output replaces the command's standard output.
func (s *Stream) Output() io.Writer { return s.out }

// Run serves the stream until the input ends or breaks. It calls stop when the application asks the
// relay to stop, and then still reads the outcomes of the calls in flight.
//
// A failed write does not end it: the application is gone then, but its last outcomes may be unread.
func (s *Stream) Run(stop func()) {
	go s.out.run(s.ended)
	s.err = s.read(stop)
	if !errors.Is(s.err, errBroken) { // a socket that is reset has ended too
		s.err = errEnded
	}
	close(s.ended)
}

func (s *Stream) read(stop func()) error {
	for {
		m, err := s.in.next()
		if err != nil {
			return err
		}
		switch m.Kind {
		case kindStart:
			return fmt.Errorf("%w: a second start", errBroken)
		case kindStop:
			stop()
		default:
			if pool := s.poolOf(m.Call); !pool.End(m.Call, outcomeOf(m, pool)) {
				return fmt.Errorf("%w: the outcome of a call that is not running", errBroken)
			}
		}
	}
}

// Err returns an error if a broken frame has ended the stream.
func (s *Stream) Err() error {
	if isClosed(s.ended) && errors.Is(s.err, errBroken) {
		return s.err
	}
	return nil
}

func isClosed(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}
