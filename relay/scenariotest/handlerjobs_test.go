package scenariotest

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/relay"
)

// longJobs is a handler whose events of the type "report" run until they get a result.
type longJobs struct {
	begun   atomic.Int64
	results chan error
}

func (j *longJobs) in(w *world) *version {
	v := w.version("*")
	v.work = func(ctx context.Context, e relay.Event) error {
		if e.Type != "report" {
			return nil
		}
		j.begun.Add(1)
		select {
		case err := <-j.results:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return v
}

func forAnHour(c *relay.Config) { c.PublishTimeout, c.DrainTimeout = time.Hour, time.Hour }
