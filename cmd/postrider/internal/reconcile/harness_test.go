package reconcile

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/postrider/postrider/cmd/postrider/internal/migrate"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

const day = 24 * time.Hour

// The prefixes of the two outboxes.
const (
	ofProducer = "outbox"
	ofConsumer = "consume_billing"
)

// fixture has the tables of a producer and of the consumer "billing" in one SQLite file. Events
// are known by their numbers, and times are ages.
type fixture struct {
	*testing.T
	Options
	db       *sql.DB
	meter    *meter
	now      time.Time
	producer Producer
	consumer Consumer
}

func newFixture(t *testing.T) *fixture {
	t.Parallel()
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "app.db")+"?_txlock=immediate&_pragma=synchronous(off)")
	testutil.Must(t, err)
	t.Cleanup(func() { db.Close() })
	queue, m := sqlops.New(db, outbox.SQLite, namesOf(ofConsumer)), &meter{}
	f := &fixture{
		T: t, Options: Options{Grace: 5 * time.Minute}, db: db, meter: m, now: time.Now(),
		producer: Producer{Outbox: operate.New(metered{sqlops.New(db, outbox.SQLite, namesOf(ofProducer)), m}, false), Retention: day, Sources: []string{"postrider/shop"}},
		consumer: Consumer{Name: "billing", Inbox: &sqlInbox{Backend: queue, meter: m}, Queue: operate.New(metered{queue, m}, false)},
	}
	return f.migrate(ofProducer)
}

// meter counts the queries for events and entries, and their rows. It can replace the databases' clock.
type meter struct {
	queries, rows int
	clock         *time.Time
	// failAt is the number of a query that fails.
	failAt int
}

var errDown = errors.New("the database is down")

func (m *meter) count(rows int, err error) error {
	if m.queries, m.rows = m.queries+1, m.rows+rows; m.queries == m.failAt {
		return errDown
	}
	return err
}

type metered struct {
	operate.Backend
	meter *meter
}

func (b metered) Events() operate.EventReader { return meteredEvents{b.Backend.Events(), b.meter} }

type meteredEvents struct {
	operate.EventReader
	meter *meter
}

func (r meteredEvents) Now(ctx context.Context) (time.Time, error) {
	if r.meter.clock != nil {
		return *r.meter.clock, nil
	}
	return r.EventReader.Now(ctx)
}

func (r meteredEvents) Page(ctx context.Context, s operate.Search) ([]operate.Event, error) {
	page, err := r.EventReader.Page(ctx, s)
	return page, r.meter.count(len(page), err)
}

// sqlInbox is an inbox whose clock can be set back.
type sqlInbox struct {
	sqlops.Backend
	meter  *meter
	behind time.Duration
}

func (i *sqlInbox) Now(ctx context.Context) (time.Time, error) {
	now, err := meteredEvents{i.Events(), i.meter}.Now(ctx)
	return now.Add(-i.behind), err
}

func (i *sqlInbox) InboxEntries(ctx context.Context, p dbapi.InboxPage) ([]dbapi.InboxEntry, error) {
	page, err := i.Backend.InboxEntries(ctx, p)
	return page, i.meter.count(len(page), err)
}

// The kinds of consumers. A function's inbox has the name "function".
const (
	library  = "library"
	handler  = "handler"
	function = "function"
)

var kinds = []string{library, handler, function}

func (f *fixture) ofKind(kind string) *fixture {
	if kind != library {
		f.migrate(ofConsumer)
	}
	if kind == function {
		f.consumer.Function, f.consumer.FunctionName = f.consumer.Inbox, function
	}
	return f
}

// handle records events as a consumer of the kind does when it applies them.
func (f *fixture) handle(kind string, age time.Duration, events ...int) {
	if kind == library {
		f.apply(age, events...)
		return
	}
	f.receive(age, events...)
	f.settle(ofConsumer, age)
	for _, n := range events {
		if kind == function {
			f.entry(function, id(n), age)
		}
	}
}

func namesOf(prefix string) outbox.Names {
	return outbox.Names{Prefix: prefix}.WithDefaults(outbox.SQLite)
}

func (f *fixture) migrate(prefix string) *fixture {
	_, err := migrate.New(f.db, outbox.SQLite, namesOf(prefix), outbox.MigrationOptions{}).Up(f.Context())
	testutil.Must(f, err)
	return f
}

const idFormat = "00000000-0000-4000-8000-%012d"

func id(n int) string { return fmt.Sprintf(idFormat, n) }

func (f *fixture) ago(age time.Duration) int64 { return f.now.Add(-age).UnixMilli() }

func (f *fixture) exec(statement string, args ...any) {
	f.Helper()
	_, err := f.db.ExecContext(f.Context(), statement, args...)
	testutil.Must(f, err)
}

const carried = "id, event_id, generation, topic, key, payload, content_type, created_at, queued_at, attempts"

func (f *fixture) write(prefix, topic string, age time.Duration, events ...int) {
	for _, n := range events {
		f.exec("INSERT INTO "+prefix+" (event_id, topic, payload, created_at, queued_at) VALUES (?1, ?2, '{}', ?3, ?3)", id(n), topic, f.ago(age))
	}
}

// settle delivers all pending events.
func (f *fixture) settle(prefix string, age time.Duration) {
	f.exec(fmt.Sprintf("INSERT INTO %s_delivered (%s, delivered_at) SELECT %[2]s, %d FROM %[1]s; DELETE FROM %[1]s", prefix, carried, f.ago(age)))
}

// fail makes dead letters of all pending events.
func (f *fixture) fail(prefix string) {
	f.exec(fmt.Sprintf("INSERT INTO %s_dead (%s, cause_class, cause, died_at) SELECT %[2]s, 'rejected', 'no', %d FROM %[1]s; DELETE FROM %[1]s", prefix, carried, f.ago(0)))
}

func (f *fixture) deliver(topic string, age time.Duration, events ...int) {
	f.write(ofProducer, topic, age, events...)
	f.settle(ofProducer, age)
}

func (f *fixture) entry(consumer, identity string, age time.Duration) {
	f.exec("INSERT OR IGNORE INTO inbox VALUES (?, ?, ?)", consumer, identity, f.ago(age))
}

func (f *fixture) apply(age time.Duration, events ...int) {
	for _, n := range events {
		f.entry("billing", id(n), age)
	}
}

// receive stores events as "postrider consume" does.
func (f *fixture) receive(age time.Duration, events ...int) {
	for _, n := range events {
		f.entry("consume:billing", id(n), age)
	}
	f.write(ofConsumer, "received", age, events...)
}

// established gives the inbox an entry that is older than all events.
func (f *fixture) established() *fixture {
	f.apply(30*day, 0)
	return f
}

func (f *fixture) run(o operate.Outbox, plan *operate.Plan) {
	by := operate.Actor{Name: "test"}
	op, err := o.Start(f.Context(), plan, by)
	testutil.Must(f, err)
	_, err = o.Run(f.Context(), op.ID, by, operate.Pace{})
	if testutil.Must(f, err); f.meter.clock != nil {
		f.exec("UPDATE outbox_operation SET updated_at = ?1 WHERE updated_at > ?1", f.ago(0))
		f.exec("UPDATE outbox SET queued_at = ?1 WHERE queued_at > ?1", f.ago(0))
	}
}

func (f *fixture) act(o operate.Outbox, action operate.Action, filter operate.Filter, events ...int) {
	for _, n := range events {
		testutil.Must(f, filter.AddID(id(n)))
	}
	plan, err := o.Plan(f.Context(), action, filter)
	testutil.Must(f, err)
	f.run(o, plan)
}

// expect runs a check, and compares its counts and the codes of its notes.
func (f *fixture) expect(want Counts, notes ...string) *Report {
	f.Helper()
	r, err := Check(f.Context(), f.producer, f.consumer, f.Options)
	testutil.Must(f, err)
	var codes []string
	for _, note := range r.Notes {
		if note.Code != "history_begins" {
			codes = append(codes, note.Code)
		}
	}
	want.Checked = want.Applied + want.InFlight + want.Dead + want.Missing + want.Unknown
	if r.Counts != want || !slices.Equal(codes, notes) {
		f.Fatalf("got %+v with %v\nwant %+v with %v", r.Counts, r.Notes, want, notes)
	}
	doubts := want.Unknown > 0 || slices.ContainsFunc(notes, func(code string) bool {
		return code == "history_pruned" || code == "history_gap" || code == "no_history" || code == "overdue" || code == "blocked" || code == "branch_ended"
	})
	if r.Conclusive == doubts {
		f.Errorf("conclusive is %t with %v", r.Conclusive, r.Notes)
	}
	return r
}

// expectRepair checks that a repair would replay exactly the events.
func (f *fixture) expectRepair(r *Report, events ...int) *operate.Plan {
	f.Helper()
	plan, err := r.PlanRepair(f.Context())
	testutil.Must(f, err)
	if !slices.EqualFunc(plan.Sample, events, func(e operate.Event, n int) bool { return e.Identity == id(n) }) {
		f.Fatalf("the repair has %+v, want the events %v", plan.Sample, events)
	}
	return plan
}

// before makes a change once, just before a check reads a table.
func (f *fixture) before(table string, change func()) {
	changed := false
	f.Progress = func(next string, _ int) {
		if next == table && !changed {
			changed = true
			change()
		}
	}
	f.Cleanup(func() {
		if !changed {
			f.Errorf("no check has read %s", table)
		}
	})
}
