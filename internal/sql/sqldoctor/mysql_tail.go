package sqldoctor

import (
	"cmp"
	"context"
	"errors"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/internal/doctor"
	"github.com/postrider/postrider/relay"
)

// mysqlDoorbell asks the store whether the server has GTIDs, which it knows without listening.
func (e *exam) mysqlDoorbell(ctx context.Context) error {
	waker, ok := e.Store.(relay.Waker)
	if !ok || !e.Doorbell || e.Tail != nil {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	stop()
	if err := waker.Listen(ctx, func() {}); errors.Is(err, ability.ErrPollingOnly) {
		e.find(doctor.Note, "turn on log_bin and, on MySQL, gtid_mode, and restart the relays; in a replication group use read: tail; or set doorbell: off",
			"%v: an event after a quiet time waits up to poll_interval", err)
	}
	return nil
}

// mysqlTail starts to read the binary log as a relay does, and stops at once. A reader takes
// nothing from the server's other readers.
func (e *exam) mysqlTail(ctx context.Context) error {
	tailer, ok := e.Store.(relay.Tailer)
	if !ok {
		return errors.New("this store cannot tail a log")
	}
	tailing, stop := context.WithCancel(ctx)
	defer stop()
	var started bool
	var refusal error
	err := tailer.Tail(tailing, relay.Tail{
		Bytes: 1, Timeout: doctor.CheckTime, Ring: func() {},
		Started: func(relay.Stream) { started = true; stop() },
		Waiting: func(why error) { refusal = why; stop() },
	})
	switch {
	case started:
	case refusal != nil: // its text says what wakes the relay instead
		e.find(doctor.Action, relay.HintOf(refusal), "%v", refusal)
	case ctx.Err() != nil:
		return err
	default:
		e.find(doctor.Action, cmp.Or(relay.HintOf(err), "connect to the server itself, without a proxy"), "%v"+polls, err)
	}
	return nil
}
