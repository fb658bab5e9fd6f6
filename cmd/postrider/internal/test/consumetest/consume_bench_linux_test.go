package consumetest

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/nats"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

// BenchmarkConsume drains one JetStream stream into PostgreSQL three times: with the Go consumer,
// with the command and a handler that runs the same transaction, and with the command and a
// handler that does nothing. Each rate counts from the first event to the last.
func BenchmarkConsume(b *testing.B) {
	const events, keys = 20_000, 1000
	program, in := testenv.Command(b), newInflow(b)
	for i := range events {
		in.publish(b, "orders", strings.Repeat("x", 256), "ce-specversion", "1.0", "ce-id", outbox.NewID().String(),
			"ce-source", "urn:shop", "ce-type", "placed", "ce-subject", fmt.Sprint("k", i%keys))
	}
	var library, applying, idle time.Duration
	var peak uint64
	for b.Loop() {
		library += newConsumeRound(b, in, events).withLibrary(b)
		took, memory := newConsumeRound(b, in, events).withCommand(b, program, true)
		applying, peak = applying+took, max(peak, memory)
		took, memory = newConsumeRound(b, in, events).withCommand(b, program, false)
		idle, peak = idle+took, max(peak, memory)
	}
	b.ReportMetric(float64(b.N*events)/library.Seconds(), "go-events/s")
	b.ReportMetric(float64(b.N*events)/applying.Seconds(), "consume-events/s")
	b.ReportMetric(library.Seconds()/applying.Seconds(), "ratio")
	b.ReportMetric(library.Seconds()/idle.Seconds(), "ratio-idle-handler")
	b.ReportMetric(float64(peak)/(1<<20), "peak-MiB")
}

// consumeRound reads the whole stream into a new database.
type consumeRound struct {
	in        inflow
	name, url string
	db        *sql.DB
	events    int64
	handled   atomic.Int64
	ends      chan time.Time // of the first event and of the last
}

func newConsumeRound(b *testing.B, in inflow, events int64) *consumeRound {
	url := testenv.Postgres(b).Database(b, testenv.Migrated(outbox.Names{}))
	db, err := sql.Open("pgx", url)
	testutil.Must(b, err)
	db.SetMaxOpenConns(16)
	db.SetMaxIdleConns(16)
	_, err = db.ExecContext(b.Context(), "CREATE TABLE invoices (id text PRIMARY KEY, body bytea)")
	testutil.Must(b, err)
	return &consumeRound{in: in, name: outbox.NewID().String(), url: url, db: db, events: events, ends: make(chan time.Time, 2)}
}

func (r *consumeRound) count() {
	if n := r.handled.Add(1); n == 1 || n == r.events {
		r.ends <- time.Now()
	}
}

func (r *consumeRound) wait(b *testing.B) time.Duration {
	testutil.Within(b, 30*time.Minute, "all events are handled", func() bool { return len(r.ends) == 2 })
	first := <-r.ends
	return (<-r.ends).Sub(first)
}

func (r *consumeRound) apply(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
	_, err := tx.ExecContext(ctx, "INSERT INTO invoices VALUES ($1, $2)", e.ID, e.Payload)
	if err == nil {
		r.count()
	}
	return err
}

func (r *consumeRound) applyOnce(ctx context.Context, box *inbox.Inbox, e consumer.Event) error {
	tx, err := r.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if _, err := box.Process(ctx, tx, r.name, inbox.Message{ID: e.ID}, func(ctx context.Context) error { return r.apply(ctx, tx, e) }); err != nil {
		return err
	}
	return tx.Commit()
}

func (r *consumeRound) withLibrary(b *testing.B) time.Duration {
	defer r.db.Close()
	client, err := nats.New(nats.Config{URL: testenv.NATS(b).URL(), Stream: r.in.stream, Consumer: r.name})
	testutil.Must(b, err)
	defer closeSource(client)
	c, err := consumer.New(consumer.Config{Name: r.name, Client: client, Dialect: outbox.Postgres, Handler: consumer.SQL(r.db, r.apply)})
	testutil.Must(b, err)
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- c.Run(ctx) }()
	took := r.wait(b)
	stop()
	testutil.Must(b, <-ended)
	return took
}

func (r *consumeRound) withCommand(b *testing.B, program string, applies bool) (took time.Duration, peakBytes uint64) {
	stop := r.startCommand(b, program, applies)
	return r.wait(b), stop()
}

func (r *consumeRound) startCommand(b *testing.B, program string, applies bool) (stop func() (peakBytes uint64)) {
	box, err := inbox.New(outbox.Postgres, inbox.Config{})
	testutil.Must(b, err)
	handler := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if request.Method != http.MethodPost { // the check at the start
			return
		}
		body, err := io.ReadAll(request.Body)
		if !applies {
			r.count()
		} else if err != nil || r.applyOnce(request.Context(), box, consumer.Event{ID: request.Header.Get("ce-id"), Payload: body}) != nil {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	cmd := exec.CommandContext(b.Context(), program, "consume", "--migrate", "--database", r.url, "--name", r.name, "--from", r.in.url, "--to", handler.URL)
	cmd.Env = []string{"POSTRIDER_ADMIN__LISTEN=off", "POSTRIDER_LOG__LEVEL=error", "POSTRIDER_WEBHOOK_SECRET=whsec_" + strings.Repeat("A", 32)}
	cmd.Stderr = os.Stderr
	testutil.Must(b, cmd.Start())
	return func() uint64 {
		defer r.db.Close()
		defer handler.Close()
		process, err := procfs.NewProc(cmd.Process.Pid)
		testutil.Must(b, err)
		status, err := process.NewStatus()
		testutil.Must(b, err)
		testutil.Must(b, cmd.Process.Signal(os.Interrupt))
		testutil.Must(b, cmd.Wait())
		return status.VmHWM
	}
}
