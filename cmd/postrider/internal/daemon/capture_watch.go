package daemon

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/connect"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/cmd/postrider/internal/status"
	"github.com/postrider/postrider/relay"
)

const (
	// captureInterval leaves most of a minute for a scrape and the evaluation of the alert.
	captureInterval = 15 * time.Second
	// captureReminder is how often a lasting loss is logged.
	captureReminder = time.Minute
	// captureFailures is how many checks in a row may fail before the last result stops counting.
	captureFailures = 3
)

// captureWatch checks the captured tables of a relay's databases, whose outboxes would just look idle.
// It also records each gap that it sees, in case the trigger comes back without an installation.
type captureWatch struct {
	conn    connect.Connector
	running *Assembled
	log     *slog.Logger

	mu     sync.Mutex
	latest map[string]captureCheck // by database
}

// captureCheck is what the watch remembers of a database.
type captureCheck struct {
	Status   *relay.CaptureStatus
	Failures int
	logged   time.Time
	// unrecorded says that the last result could not be stored, so that a lasting cause is logged once.
	unrecorded bool
}

func newCaptureWatch(conn connect.Connector, running *Assembled, log *slog.Logger) *captureWatch {
	return &captureWatch{conn: conn, running: running, log: log}
}

func (w *captureWatch) Run(ctx context.Context) {
	tick := time.NewTicker(captureInterval)
	defer tick.Stop()
	for {
		w.Check(ctx)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// Check asks all databases at once, so that one that hangs does not delay the alert of another.
func (w *captureWatch) Check(ctx context.Context) {
	var asking sync.WaitGroup
	defer asking.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	before := w.latest
	w.latest = map[string]captureCheck{}
	for _, d := range w.running.adapters.Load().Cfg.Databases {
		if len(d.Capture) == 0 {
			continue
		}
		w.latest[d.Name] = before[d.Name]
		asking.Go(func() {
			next := w.checkOne(ctx, d, before[d.Name])
			w.mu.Lock()
			defer w.mu.Unlock()
			w.latest[d.Name] = next
		})
	}
}

func (w *captureWatch) checkOne(ctx context.Context, d config.Database, last captureCheck) captureCheck {
	h, unrecorded, err := w.ask(ctx, d)
	if ctx.Err() != nil {
		return last
	}
	next := captureCheck{Status: status.OfCapture(h, err), logged: last.logged, unrecorded: unrecorded != nil}
	next.Status.Unchecked = w.conn.Secrets.Scrub(next.Status.Unchecked)
	was := cmp.Or(last.Status, &relay.CaptureStatus{})
	if err != nil && last.Status != nil { // a failed check does not end an alert, and a short outage starts none
		kept := *was
		if next.Failures = last.Failures + 1; next.Failures >= captureFailures {
			kept.Unchecked, kept.Failed = next.Status.Unchecked, true
		}
		next.Status = &kept
	}
	if !slices.Equal(next.Status.Losses, was.Losses) || time.Since(last.logged) >= captureReminder {
		for _, loss := range next.Status.Losses {
			w.log.Error("table not captured", "database", d.Name, "problem", loss.Problem, "hint", loss.Hint)
		}
		next.logged = time.Now()
	}
	if next.Status.Unchecked != "" && was.Unchecked == "" {
		w.log.Warn("capture not checked", "database", d.Name, "error", next.Status.Unchecked, "hint", `run "postrider doctor" as the user who installed the trigger`)
	}
	if next.unrecorded && !last.unrecorded {
		w.log.Warn("check of capture not recorded", "database", d.Name, "error", unrecorded, "hint", `run what "postrider grants" prints`)
	}
	return next
}

func (w *captureWatch) ask(ctx context.Context, d config.Database) (h capture.Health, unrecorded, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*plugins.ConnectTimeout)
	defer cancel()
	db, err := w.conn.OpenCapture(ctx, d)
	if err != nil {
		return h, nil, err
	}
	defer db.Close() //nolint:errcheck // its statements have ended
	if h, err = db.Triggers.Coverage().Health(ctx, d.Capture); err != nil {
		return h, nil, err
	}
	return h, db.Triggers.Coverage().Record(ctx, h), nil
}

func (w *captureWatch) statusOf(database string) *relay.CaptureStatus {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latest[database].Status
}

// Losses returns what the last check has found, as the error of a command.
func (w *captureWatch) Losses() error {
	var errs []error
	for _, d := range w.running.adapters.Load().Cfg.Databases {
		if s := w.statusOf(d.Name); s != nil {
			for _, loss := range s.Losses {
				errs = append(errs, connect.DatabaseError(d.Name, loss.Problem, loss.Hint))
			}
			errs = append(errs, status.UnfinishedCheck(d.Name, s))
		}
	}
	return errors.Join(errs...)
}

// Relay returns the relay for the metrics and the web page.
func (w *captureWatch) Relay() watchedRelay { return watchedRelay{w.running.Relay, w} }

// watchedRelay is a relay whose status has the last check of the captured tables.
type watchedRelay struct {
	*relay.Relay
	watch *captureWatch
}

func (r watchedRelay) Status(ctx context.Context) relay.Status {
	s := r.Relay.Status(ctx)
	s.Databases = slices.Clone(s.Databases)
	for i, d := range s.Databases {
		checked := r.watch.statusOf(d.Name)
		if checked != nil && d.Error != "" { // the outage has an alert of its own
			checked = new(*checked)
			checked.Unchecked, checked.Failed = "", false
		}
		s.Databases[i].Capture = checked
	}
	return s
}
