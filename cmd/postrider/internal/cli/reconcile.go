package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/reconcile"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// reconcileCommand compares a producer's events with a consumer's records, and replays the missing ones.
type reconcileCommand struct {
	consumerSide
	loader  *configLoader
	runner  *operationRunner
	version string

	selected           selection
	options            reconcile.Options
	grace              config.Duration
	repair, yes, watch bool
}

func newReconcileCommand(a *app) *cobra.Command {
	c := &reconcileCommand{consumerSide: consumerSide{term: a.term, conn: a.conn}, loader: a.loader, version: a.build.Version, grace: config.Duration(time.Minute)}
	cmd := &cobra.Command{Use: "reconcile --consumer NAME", Args: cobra.NoArgs, RunE: c.run}
	c.selected.cmd, c.runner = cmd, newOperationRunner(a.term, cmd)
	flags := cmd.Flags()
	c.addFlags(cmd, "`NAME` of a \"postrider consume\", or of a consumer in the inbox (required)")
	flags.StringArrayVar(&c.options.Topics, "topic", nil, "check this `TOPIC`; * matches any text (repeatable)")
	flags.StringVar(&c.options.Branch, "branch", "", "check the events of this branch, also under its former and later names")
	flags.StringVar(&c.selected.filter.Type, "type", "", "check this event type; * matches any text")
	flags.StringVar(&c.selected.since, "since", "", "leave out events that were delivered or dead-lettered before this `time`: 2026-01-31T15:04:05Z, 2026-01-31, or 90m for 90 minutes ago")
	flags.StringVar(&c.selected.until, "until", "", "leave out events that were written at or after this `time`")
	flags.Var(&c.grace, "grace", "how long a delivered event counts as in flight")
	flags.BoolVar(&c.options.AssumeMissing, "assume-missing", false, "count events as missing where the inbox cannot tell; a repair may then apply them twice")
	flags.IntVar(&c.options.Limit, "limit", 1000, "maximum number of events to list; 0 means no limit")
	flags.BoolVar(&c.repair, "repair", false, "replay the missing events")
	flags.BoolVar(&c.watch, "watch", false, "keep checking new events, and serve metrics at admin.listen")
	flags.BoolVarP(&c.yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func (c *reconcileCommand) checkFlags(cmd *cobra.Command) error {
	c.name = strings.TrimPrefix(c.name, reconcile.IntakePrefix)
	switch {
	case slices.Contains(c.options.Topics, ""):
		return wrongWithHint("is a variable of the shell not set?", "--topic is empty")
	case c.options.Limit < 0:
		return wrong("--limit is negative")
	}
	return c.check(cmd)
}

func (c *reconcileCommand) run(cmd *cobra.Command, _ []string) error {
	if err := c.checkFlags(cmd); err != nil {
		return err
	}
	c.term.queueLog()
	d, cfg, err := c.loader.oneDatabase()
	if err != nil {
		return err
	}
	collectSooner(c.loader.env)
	if c.watch {
		return c.runWatch(cmd.Context(), d, cfg)
	}
	var report *reconcile.Report
	err = c.withSides(cmd.Context(), d, cfg, func(ctx context.Context, s sides) error {
		o, err := c.readOptions(ctx, s.session)
		if err != nil {
			return err
		}
		o.Progress = readingProgress(c.term)
		if report, err = reconcile.Check(ctx, s.producer, s.consumer, o); err != nil {
			return err
		}
		return c.act(ctx, s.session, report)
	})
	switch {
	case err != nil:
		return err
	case report.Missing > 0 && !c.repair:
		return relay.Hint(fmt.Errorf("consumer %q is missing %s", c.name, english.Plural(int(report.Missing), "event", "")), "--repair replays the missing events")
	case !report.Conclusive:
		return relay.Hint(errors.New("cannot tell whether every event has arrived"), "the notes say why")
	}
	return nil
}

// sides are the open databases of a producer and a consumer.
type sides struct {
	session  operatorSession
	producer reconcile.Producer
	consumer reconcile.Consumer
}

// withSides connects to all databases, calls do, and closes them.
func (c *reconcileCommand) withSides(ctx context.Context, d config.Database, cfg *config.Config, do func(context.Context, sides) error) error {
	sources, err := eventSources(d.Name, cfg.Targets())
	if err != nil {
		return err
	}
	db, err := c.openConsumer(ctx, d, cfg)
	if err != nil {
		return err
	}
	defer db.Close() //nolint:errcheck // it was only read
	consumer := reconcile.Consumer{Name: c.name, Queue: operate.New(db.Backend(), false)}
	if consumer.Inbox, err = optional[dbapi.InboxReader](db, `"postrider reconcile"`); err != nil {
		return err
	}
	hint := "check --consumer-database, --consumer-schema and --inbox-table, and that the user may read the consumer's tables"
	// A --consumer-database without the queue's tables is the function's own. With branches, no
	// single function has to have every event.
	if one := c.configured(cfg); one.CallsFunction() && len(one.Branches) == 0 && (c.database == "" || db.Backend().Journal().CheckVersion(ctx) == nil) {
		function, err := c.openFunction(ctx, one, &consumer)
		if err != nil {
			return err
		}
		defer function.Close() //nolint:errcheck // it was only read
		hint += `, and that the user of "to" may read the function's inbox`
	}
	err = c.conn.withOutbox(ctx, d, func(o operate.Outbox) error {
		o.Configure(d.Hub, configuredNames(cfg, d))
		session := operatorSession{Outbox: o, database: d, plainKeys: cfg.Log.Keys == "plain", flags: c.loader.flags}
		return do(ctx, sides{session, reconcile.Producer{Outbox: o, Retention: time.Duration(d.Retention), Sources: sources}, consumer})
	})
	_, refused := errors.AsType[mistake](err)
	if failure, ofConsumer := errors.AsType[reconcile.ConsumerError](err); ofConsumer && !refused {
		return relay.Hint(explain(db.cfg, failure), hint)
	}
	return err
}

// collectSooner keeps garbage from doubling the heap, unless the user has tuned the collector. Most
// of a check's heap has no pointers, so a collection is cheap.
func collectSooner(env []string) {
	if !slices.ContainsFunc(env, func(v string) bool { return strings.HasPrefix(v, "GOGC=") || strings.HasPrefix(v, "GOMEMLIMIT=") }) {
		debug.SetGCPercent(50)
	}
}

// readOptions completes the options. Times such as "90m" count from the producer's clock.
func (c *reconcileCommand) readOptions(ctx context.Context, session operatorSession) (reconcile.Options, error) {
	f, err := c.selected.read(ctx, session, nil)
	o := c.options
	o.Since, o.Until, o.Type, o.Grace = f.Since, f.Until, f.Type, time.Duration(c.grace)
	return o, err
}

// eventSources returns the CloudEvents sources that the events of a database can have.
func eventSources(database string, targets []config.Target) ([]string, error) {
	encoder, err := wire.New(wire.CloudEvents, "")
	if err != nil {
		return nil, err
	}
	sample, err := encoder.Encode(&wire.Event{Database: database, Identity: "id", Topic: "topic"})
	if err != nil {
		return nil, err
	}
	sources := []string{sample.Headers["ce-source"]}
	for _, r := range targets {
		if r.Source != "" && r.Route.Serves(database) {
			sources = append(sources, r.Source)
		}
	}
	return sources, nil
}

// readingProgress prints a line every two seconds, so a quick check prints none.
func readingProgress(term *terminal) func(table string, rows int) {
	told := time.Now()
	return func(table string, rows int) {
		if time.Since(told) >= 2*time.Second {
			told = time.Now()
			fmt.Fprintf(term.stderr, "reading %s: %s rows\n", table, humanize.Comma(int64(rows)))
		}
	}
}

// act prints the report, and repairs if that was asked for.
func (c *reconcileCommand) act(ctx context.Context, session operatorSession, report *reconcile.Report) (err error) {
	session.hideKeys(report.MissingEvents)
	session.hideKeys(report.UnknownEvents)
	if !c.runner.asJSON {
		c.print(report)
	}
	output := map[string]any{"database": session.database.Name, "report": report}
	if c.repair && report.Missing > 0 {
		err = c.replay(ctx, session, report, output)
	}
	if output["operation"] != nil { // the runner has printed the output
		return err
	}
	return cmp.Or(err, c.term.printJSONIf(c.runner.asJSON, output))
}

func (c *reconcileCommand) replay(ctx context.Context, session operatorSession, report *reconcile.Report, output map[string]any) error {
	plan, err := report.PlanRepair(ctx)
	if err != nil { // events are missing, so even a refusal exits with 1
		return relay.Hint(errors.New("repair: "+err.Error()), cmp.Or(relay.HintOf(err), "nothing was replayed"))
	}
	if plan.Total > 0 {
		if !c.yes && attended(c.term.stdin) && !c.term.confirm(plan) {
			return errors.New("not confirmed: nothing was changed")
		}
		err = c.runner.run(ctx, session, output, func(ctx context.Context) (operate.Operation, error) { return session.Start(ctx, plan, c.runner.by()) })
	}
	if left := report.Missing - plan.Total; err == nil && left > 0 {
		return fmt.Errorf("repair: %s not replayed: %d without a payload, and %d no longer in the history",
			english.Plural(int(left), "event was", "events were"), plan.Omitted, left-plan.Omitted)
	}
	return err
}

func (c *reconcileCommand) print(r *reconcile.Report) {
	out := c.term.stdout
	fmt.Fprintf(out, "consumer %q: checked=%d applied=%d in_flight=%d dead=%d missing=%d unknown=%d\n",
		r.Consumer, r.Checked, r.Applied, r.InFlight, r.Dead, r.Missing, r.Unknown)
	if len(r.Topics) > 1 {
		rows := [][]any{{"TOPIC", "APPLIED", "IN FLIGHT", "DEAD", "MISSING", "UNKNOWN"}}
		for _, t := range r.Topics {
			rows = append(rows, []any{t.Topic, t.Applied, t.InFlight, t.Dead, t.Missing, t.Unknown})
		}
		fmt.Fprintln(out)
		c.term.printRows(rows)
	}
	if r.Missing > 0 {
		rows := [][]any{{"MISSING EVENT", "TOPIC", "KEY", "TYPE", "DELIVERED"}}
		for _, e := range r.MissingEvents {
			rows = append(rows, []any{e.Identity, e.Topic, e.Key, e.Type, e.At})
		}
		fmt.Fprintln(out)
		c.term.printRows(rows)
	}
	if more := r.Missing - int64(len(r.MissingEvents)); more > 0 {
		fmt.Fprintf(out, "and %d more; --limit 0 lists all\n", more)
	}
	for _, note := range r.Notes {
		fmt.Fprintln(out, "note: "+oneLine(note.Text))
	}
}
