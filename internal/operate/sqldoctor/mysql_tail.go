package sqldoctor

import (
	"cmp"
	"context"
	"errors"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate/doctor"
)

// mysqlDoorbell says why GTIDs cannot wake a relay.
func (e *exam) mysqlDoorbell(ctx context.Context) error {
	if !e.Doorbell || e.Tail != nil {
		return nil
	}
	if why := doctor.WhyPollingOnly(ctx, e.Store); why != nil {
		e.find(doctor.Note, errclass.HintOf(why), "%v: an event after a quiet time waits up to poll_interval", why)
	}
	return nil
}

// mysqlTail starts to read the binary log as a relay does, and stops at once. A reader takes
// nothing from the server's other readers.
func (e *exam) mysqlTail(ctx context.Context) error {
	tailer, ok := e.Store.(storeapi.Tailer)
	if !ok {
		return errors.New("this store cannot tail a log")
	}
	tailing, stop := context.WithCancel(ctx)
	defer stop()
	var started bool
	var refusal error
	err := tailer.Tail(tailing, storeapi.Tail{
		Bytes: 1, Timeout: doctor.CheckTime, Ring: func() {},
		Started: func(storeapi.Stream) { started = true; stop() },
		Waiting: func(why error) { refusal = why; stop() },
	})
	switch {
	case started:
	case refusal != nil: // its text says what wakes the relay instead
		e.find(doctor.Action, errclass.HintOf(refusal), "%v", refusal)
	case ctx.Err() != nil:
		return err
	default:
		e.find(doctor.Action, cmp.Or(errclass.HintOf(err), "connect to the server itself, without a proxy"), "%v"+polls, err)
	}
	return nil
}
