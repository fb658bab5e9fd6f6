//go:build unix

package sdkgo

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/database/postgres"
	"github.com/postrider/postrider/database/sqlite"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/receive/typetable"
	"github.com/postrider/postrider/internal/test/handlercases"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay/spec"
)

func TestMain(m *testing.M) {
	programs := map[string]func(args []string) error{"scripted": runScripted, "ledger": runLedger}
	if len(os.Args) < 2 || programs[os.Args[1]] == nil {
		os.Exit(m.Run())
	}
	if err := programs[os.Args[1]](os.Args[2:]); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

func TestHandlers_SharedCases(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	testutil.Must(t, err)
	handlercases.RunEmbedded(t, self, "scripted")
}

// options are the arguments that package handlercases gives to an application.
type options map[string]string

func (o options) number(name string) int {
	n, _ := strconv.Atoi(o[name]) // a missing option is 0, the default
	return n
}

func (o options) config() postrider.Config {
	return postrider.Config{
		Local: "billing",
		LocalOptions: func(c *consumer.Config) {
			c.Concurrency, c.MaxAttempts = o.number("concurrency"), o.number("max_attempts")
			c.Timeout = time.Duration(o.number("timeout")) * time.Millisecond
			c.DrainTimeout = c.Timeout // as in the other libraries
		},
		Relay: func(c *spec.Config) {
			c.Routes[0].OnFailure = o["on_failure"]
			if o["config"] != "" { // the routes of the cases' file
				c.Routes = []spec.Route{{Topic: "noise", Drop: true}, {Retry: spec.Retry{First: time.Hour}}}
			}
		},
	}
}

func openDatabase(url string) (postrider.Database[*sql.Tx], error) {
	if file, ok := strings.CutPrefix(url, "sqlite:"); ok {
		db, err := sql.Open("sqlite", file+"?_pragma=busy_timeout(180000)")
		return sqlite.SQL(db), err
	}
	db, err := sql.Open("pgx", url)
	return postgres.SQL(db, url), err
}

// runScripted is the application that package handlercases describes.
func runScripted(args []string) error {
	o := options{}
	for _, arg := range args[1:] {
		name, value, _ := strings.Cut(arg, "=")
		o[name] = value
	}
	database, err := openDatabase(o["database"])
	if err != nil {
		return err
	}
	svc, err := postrider.New(database, o.config())
	if err != nil {
		return err
	}
	defer svc.Close()
	for rule := range strings.SplitSeq(cmp.Or(o["types"], "*"), ",") {
		if ignored, ok := strings.CutPrefix(rule, "-"); ok {
			svc.Local().Ignore(ignored)
			continue
		}
		// This is OnWithoutTx for a payload that is not JSON.
		svc.Local().Handle(rule, func(_ context.Context, _ *sql.Tx, e postrider.Event) error { return askScript(args[0], e) })
		typetable.Of(svc.Local().Mux).MarkWithoutTx(rule)
	}
	if o["drain"] != "" {
		return drain(svc, time.Duration(o.number("drain"))*time.Millisecond)
	}
	fmt.Println("application started")
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	return svc.Run(ctx)
}

func drain(svc *postrider.Service[*sql.Tx], limit time.Duration) error {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	if limit > 0 {
		time.AfterFunc(limit, func() {
			stop()
			fmt.Println("stopping: waiting for the events in flight") // the cases wait for a child's words
		})
	}
	report, err := svc.Drain(ctx)
	if errors.Is(err, context.Canceled) { // the other libraries report this among what is left
		report.Left = append(report.Left, spec.Leftover{Database: "default", What: "an unknown number of events", Why: "the pass was interrupted"})
	} else if err != nil {
		return err
	}
	fmt.Println("report:", report.Delivered, report.Dropped, report.Dead)
	for _, left := range report.Left {
		fmt.Printf("left: %s: %s: %s\n", left.Database, left.What, left.Why)
	}
	return nil
}

// askScript ignores the handler's context, so that a call can outlast its timeout.
func askScript(url string, e postrider.Event) error {
	fields, err := json.Marshal(map[string]any{
		"id": e.ID, "source": e.Source, "topic": e.Topic, "key": e.Key, "type": e.Type, "payload": string(e.Payload),
		"content_type": e.ContentType, "headers": e.Headers, "schema_version": e.SchemaVersion,
		"subject_version": e.SubjectVersion, "created": e.Created, "generation": e.Replay, "attempt": e.Attempt, "last_attempt": e.LastAttempt,
	})
	if err != nil {
		return err
	}
	answer, err := http.Post(url, "application/json", bytes.NewReader(fields))
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	action, err := io.ReadAll(answer.Body)
	switch string(action) {
	case "error":
		return errors.New("OrderError")
	case "retry_later":
		return errclass.Unavailable(errors.New("RetryLater"))
	case "refused":
		return &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	case "slow_query":
		return &pgconn.PgError{Code: "57014"}
	case "never_retry":
		return errclass.Permanent(errors.New("NeverRetry"))
	}
	return err
}
