package consumer_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/url"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/receive/attempt"
	"github.com/postrider/postrider/internal/receive/inboxdb"
	"github.com/postrider/postrider/internal/receive/local"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay/driver"
)

func TestLocal_OnlyASlowEventUsesAttemptsAtItsTimeout(t *testing.T) {
	t.Parallel()
	atTimeout := func(err error) func(context.Context) error {
		return func(ctx context.Context) error {
			<-ctx.Done()
			return err
		}
	}
	atOnce := func(err error) func(context.Context) error { // the real databases take any deadline for an outage
		return func(context.Context) error { return errors.Join(err, errDisconnected) }
	}
	lockTimeout := func(context.Context) error {
		time.Sleep(2 * time.Second)
		return errConflict
	}
	for name, c := range map[string]struct {
		begin, handle func(context.Context) error
		counts        bool
	}{
		"a slow handler":         {handle: atTimeout(context.DeadlineExceeded), counts: true},
		"a slow read":            {handle: atTimeout(&net.OpError{Op: "read", Err: errDisconnected}), counts: true},
		"its own deadline":       {handle: atOnce(&url.Error{Op: "Post", Err: context.DeadlineExceeded}), counts: true},
		"a socket's deadline":    {handle: atOnce(&net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}), counts: true},
		"a lost connection":      {handle: atOnce(&net.OpError{Op: "read", Err: errDisconnected}), counts: true},
		"a dialer's deadline":    {handle: atOnce(&net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded})},
		"a lasting conflict":     {handle: lockTimeout},
		"a failed connection":    {handle: atTimeout(&net.OpError{Op: "dial", Err: errDisconnected})},
		"the handler's own mark": {handle: atTimeout(errclass.Unavailable(errors.New("the mail server is down")))},
		"no free connection":     {begin: atTimeout(context.DeadlineExceeded)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := &memoryDB{records: records{inbox: map[string]bool{}}, apply: func(*memoryTx, consumer.Event) error { return nil }}
				publish := localHandler(t, db)
				counted := false
				for _, other := range ids("other", 6) {
					db.begin, db.wait = nil, nil
					testutil.Must(t, publish(other))
					db.begin, db.wait = c.begin, c.handle
					counted = errclass.IsRejected(publish("slow")) || counted
				}
				if counted != c.counts {
					t.Errorf("an attempt was used: %t", counted)
				}
			})
		})
	}
}

// localHandler returns a function that tries an event as a relay does, and waits for the end of its call.
func localHandler(t *testing.T, db *memoryDB) (publish func(id string) error) {
	const timeout = 30 * time.Second
	var mux consumer.Mux[int]
	mux.Handle("*", func(context.Context, int, consumer.Event) error { return nil })
	broker := local.NewBroker(&mux, 4, false)
	c, err := consumer.New(consumer.Config{
		Name: "shop", Client: struct{ consumer.Client }{}, Handler: consumer.Handler(inboxdb.NewHandler(db.open)), Logger: slog.New(slog.DiscardHandler),
	})
	testutil.Must(t, err)
	broker.Start(attempt.Of(c))
	t.Cleanup(func() { testutil.Must(t, broker.Close(context.Background())) })
	return func(id string) error {
		defer synctest.Wait()
		defer time.Sleep(timeout)
		e := driver.Event{DedupID: id, Headers: map[string]string{"ce-specversion": "1.0", "ce-id": id}}
		return broker.Publish(brokerapi.WithCall(t.Context(), brokerapi.Call{RequestTimeout: timeout}), []driver.Event{e})[0]
	}
}
