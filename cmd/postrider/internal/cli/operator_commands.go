package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/advice"
	"github.com/postrider/postrider/internal/naming"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
)

// operatorSession is an open outbox with its configuration.
type operatorSession struct {
	operate.Outbox
	database  config.Database
	plainKeys bool
	flags     globalFlags
}

// withSession opens the outbox of the one selected database, calls do, and closes it.
func (l *configLoader) withSession(cmd *cobra.Command, do func(context.Context, operatorSession) error) error {
	d, cfg, err := l.oneDatabase()
	if err != nil {
		return err
	}
	return l.withSessionOn(cmd.Context(), d, cfg, do)
}

func (l *configLoader) withSessionOn(ctx context.Context, d config.Database, cfg *config.Config, do func(context.Context, operatorSession) error) error {
	return l.conn.withOutbox(ctx, d, func(o operate.Outbox) error {
		configure(&o, cfg, d)
		return do(ctx, operatorSession{o, d, cfg.Log.Keys == "plain", l.flags})
	})
}

// hideKeys hashes keys as the log does: what is printed ends up in tickets.
func (s operatorSession) hideKeys(events []operate.Event) {
	for i := range events {
		if !s.plainKeys {
			events[i].Key = naming.HashKey(events[i].Key)
		}
	}
}

// selection are the flags that select events.
type selection struct {
	cmd          *cobra.Command
	filter       operate.Filter
	ids          []string
	since, until string
}

func selectionFlags(cmd *cobra.Command) *selection {
	s := &selection{cmd: cmd}
	flags := cmd.Flags()
	flags.StringArrayVar(&s.ids, "id", nil, "select the event with this `ID` or row number (repeatable)")
	flags.StringVar(&s.filter.Topic, "topic", "", "select this topic; * matches any text")
	flags.StringVar(&s.filter.Branch, "branch", "", "select only the copies for this branch (default: an event with all its copies)")
	flags.StringVar(&s.filter.Key, "key", "", "select this ordering key")
	flags.StringVar(&s.filter.Type, "type", "", "select this event type; * matches any text")
	flags.StringVar(&s.filter.Destination, "destination", "", "select this destination by its name, its URL or its host")
	flags.StringVar(&s.filter.Cause, "cause", "", "select a class of dead letters (permanent, rejected, expired, skipped, cancelled, withdrawn), or text in the last error")
	flags.StringVar(&s.filter.Class, "class", "", "select the dead letters of this class, also beside --cause or --whole-cause")
	flags.StringVar(&s.filter.WholeCause, "whole-cause", "", "select events whose last error is exactly this `text`, or has this hash from the web page")
	flags.StringVar(&s.since, "since", "", "select events delivered, dead-lettered or queued at or after this `time`: 2026-01-31T15:04:05Z, 2026-01-31, or 90m for 90 minutes ago")
	flags.StringVar(&s.until, "until", "", "select events delivered, dead-lettered or queued before this `time`")
	flags.Int64Var(&s.filter.FromRow, "from-row", 0, "select rows with this number or a higher one")
	flags.Int64Var(&s.filter.ToRow, "to-row", 0, "select rows with this number or a lower one")
	return s
}

// read makes the filter of the flags and of ids among the arguments.
func (s *selection) read(ctx context.Context, session operatorSession, args []string) (operate.Filter, error) {
	f := s.filter
	for name := range strings.FieldsSeq(filterFlags) {
		if flag := s.cmd.Flag(name); flag != nil && flag.Changed && flag.Value.String() == flag.DefValue {
			return f, operate.Refuse("is a variable of the shell not set?", "--%s %q would select everything", name, flag.DefValue)
		}
	}
	ids, err := session.flags.storedIDs(append(s.ids, args...))
	if err != nil {
		return f, err
	}
	now, err := session.Now(ctx)
	if err == nil && s.since != "" {
		f.Since, err = operate.ParseTime(s.since, now)
	}
	if err == nil && s.until != "" {
		f.Until, err = operate.ParseTime(s.until, now)
	}
	if err == nil {
		err = session.Select(ctx, &f, ids)
	}
	if err == nil && f.Destination != "" {
		if caveat := session.Directory(ctx).Caveat(); caveat != "" {
			fmt.Fprintln(s.cmd.ErrOrStderr(), "warning: "+caveat)
		}
	}
	return f, err
}

// actorFlags returns who acts, once the flags are read.
func actorFlags(cmd *cobra.Command) func() operate.Actor {
	var by operate.Actor
	cmd.Flags().StringVar(&by.Name, "by", "", "your name, for the audit log (default: the operating system user)")
	cmd.Flags().StringVar(&by.Reason, "reason", "", "reason to record in the audit log")
	return func() operate.Actor {
		if by.Name == "" {
			by.Name = "unknown" // a container's user may have no name
			if u, err := user.Current(); err == nil {
				by.Name = u.Username
			}
		}
		return by
	}
}

// addStateFlag refuses an empty or repeated --state, which would select other events than were meant.
func (s *selection) addStateFlag() {
	s.cmd.Flags().Func("state", "select only events in this `state`: pending (includes held), held, blocked or scheduled", func(state string) error {
		if state == "" || s.filter.Only != "" {
			return errors.New("name one state: pending, held or scheduled")
		}
		s.filter.Only = operate.State(state)
		return nil
	})
}

func newRetryCommand(a *app) *cobra.Command {
	return newActionCommand(a, operate.Retry, "retry --key KEY")
}

func newSkipCommand(a *app) *cobra.Command {
	return newActionCommand(a, operate.Skip, "skip --key KEY")
}

func newCancelCommand(a *app) *cobra.Command {
	return newActionCommand(a, operate.Cancel, "cancel [ID...]")
}

func newReplayCommand(a *app) *cobra.Command {
	return newActionCommand(a, operate.Replay, "replay [ID...]")
}

func newPruneCommand(a *app) *cobra.Command {
	cmd := newActionCommand(a, operate.Prune, "prune --until TIME | prune --id ID")
	cmd.Flag("destination").Hidden = true // it is refused
	cmd.Args = func(_ *cobra.Command, args []string) error {
		if len(args) > 0 { // "prune 30" reads as days, and an erasure cannot be undone
			return wrongWithHint("--until 720h removes what is older than 30 days, --id ID erases one event's payload", "prune takes no argument")
		}
		return nil
	}
	return cmd
}

// noBareNumbers refuses "dead discard 30", which reads as a count or as days.
func noBareNumbers(_ *cobra.Command, args []string) error {
	for _, arg := range args {
		if _, err := strconv.ParseInt(arg, 10, 64); err == nil {
			return wrongWithHint("--id "+arg+" is the row of that number; --since and --until select by age", "%s could be a row, a count or an age", arg)
		}
	}
	return nil
}

// actionCommand plans an operation on the selected events, shows the plan and runs it.
type actionCommand struct {
	term   *terminal
	loader *configLoader

	action           operate.Action
	selected         *selection
	runner           *operationRunner
	dryRun, yes, all bool
}

func newActionCommand(a *app, action operate.Action, use string) *cobra.Command {
	c := &actionCommand{term: a.term, loader: a.loader, action: action}
	cmd := &cobra.Command{Use: use, Args: noBareNumbers}
	c.selected, c.runner = selectionFlags(cmd), newOperationRunner(a.term, cmd)
	flags := cmd.Flags()
	flags.BoolVar(&c.dryRun, "dry-run", false, "show what is selected, and change nothing")
	flags.BoolVarP(&c.yes, "yes", "y", false, "do not ask for confirmation")
	c.all = c.action == operate.Skip || c.action == operate.Prune // which say themselves what they need
	if !c.all {
		flags.BoolVar(&c.all, "all", false, "select all events; required if no filter is given")
	}
	if c.action == operate.Cancel {
		c.selected.addStateFlag()
	}
	cmd.RunE = c.run
	return cmd
}

func (c *actionCommand) run(cmd *cobra.Command, args []string) error {
	if err := c.loader.takeSchemaOff(cmd.Context(), &c.selected.filter.Topic); err != nil {
		return err
	}
	return c.loader.withSession(cmd, func(ctx context.Context, session operatorSession) error {
		filter, err := c.selected.read(ctx, session, args)
		if err != nil {
			return err
		}
		var plan *operate.Plan
		err = operate.UnlessBlocked(ctx, session.Backend, false, func(ctx context.Context) (err error) {
			plan, err = session.plan(ctx, c.action, filter, c.all || c.dryRun)
			return err
		})
		if err != nil {
			return err
		}
		report := map[string]any{"database": session.database.Name, "dry_run": c.dryRun, "plan": plan}
		if !c.runner.asJSON {
			c.printPlan(plan, filter)
		}
		if c.dryRun || plan.Total == 0 {
			return errors.Join(c.term.printJSONIf(c.runner.asJSON, report), cmp.Or(plan.Incomplete(), nothingNamed(plan, filter)))
		}
		if !c.yes && attended(c.term.stdin) && !c.term.confirm(plan) {
			return errors.New("not confirmed: nothing was changed")
		}
		err = c.runner.run(ctx, session, report, func(ctx context.Context) (operate.Operation, error) {
			return session.Start(ctx, plan, c.runner.by())
		})
		if session.PruneLacksSpace(plan, err) {
			return c.pruneOnFullDisk(ctx, session, plan, report)
		}
		return cmp.Or(err, plan.Incomplete())
	})
}

func (c *actionCommand) pruneOnFullDisk(ctx context.Context, session operatorSession, plan *operate.Plan, report map[string]any) error {
	fmt.Fprintln(c.term.stderr, "warning: the disk has no space for the record of the operation")
	pruned, err := session.PruneOnFullDisk(ctx, plan, c.runner.by(), int(c.runner.rate), time.Duration(session.database.Retention))
	if pruned.Removed > 0 && !pruned.Audited {
		fmt.Fprintln(c.term.stderr, "warning: the audit has no entry for this prune; only its period is recorded, as a gap in the history")
	}
	if err != nil {
		return err
	}
	report["full_disk"] = pruned
	if !c.runner.asJSON {
		fmt.Fprintf(c.term.stdout, "prune finished: done=%d\n", pruned.Removed)
	}
	return c.term.printJSONIf(c.runner.asJSON, report)
}

func (s operatorSession) plan(ctx context.Context, action operate.Action, f operate.Filter, all bool) (*operate.Plan, error) {
	switch {
	case action == operate.Replay && s.database.Columns == nil && s.database.Retention == 0:
		return nil, operate.Refuse("set a retention for what is delivered from now on", "retention is 0s: no delivered event is kept")
	case f.IsZero() && !all:
		return nil, operate.Refuse("select by --id, --topic, --branch, --key, --type, --destination, --cause, --since or --until, or say --all", "nothing is selected")
	case action == operate.Prune && f.Named():
		action = operate.Erase
	}
	plan, err := s.Plan(ctx, action, f)
	if err == nil {
		s.hideKeys(plan.Sample)
	}
	return plan, err
}

// nothingNamed fails where an operator named an event or a key in vain. A range that is
// empty is nothing wrong.
func nothingNamed(p *operate.Plan, f operate.Filter) error {
	if p.Total > 0 || !f.Named() && f.Key == "" {
		return nil
	}
	hint := `"postrider events" and "postrider why" say where it is`
	if p.Action == operate.Skip {
		hint += "; " + advice.SkipNeedsAFailure
	}
	return relay.Hint(fmt.Errorf("%s: the command applies to no event with this id or key", p.Action), hint)
}

// printSelected describes the events of a plan.
func printSelected(term *terminal, verb string, p *operate.Plan, dryRun bool) {
	fmt.Fprintf(term.stdout, "%s: %d selected (%s)\n", verb, p.Total, p.Selection)
	if !p.First.IsZero() {
		fmt.Fprintf(term.stdout, "  from %s to %s\n", p.First.Format(time.RFC3339), p.Last.Format(time.RFC3339))
	}
	for i, topic := range slices.Sorted(maps.Keys(p.Topics)) {
		if i == 20 {
			fmt.Fprintf(term.stdout, "  and %d more topics\n", len(p.Topics)-i)
			break
		}
		fmt.Fprintf(term.stdout, "  topic %q: %d\n", topic, p.Topics[topic])
	}
	for _, branch := range slices.Sorted(maps.Keys(p.Branches)) {
		fmt.Fprintf(term.stdout, "  copies for branch %q: %d\n", branch, p.Branches[branch])
	}
	for _, class := range slices.Sorted(maps.Keys(p.Classes)) {
		fmt.Fprintf(term.stdout, "  class %q: %d\n", class, p.Classes[class])
	}
	for _, c := range p.Causes {
		fmt.Fprintf(term.stdout, "  cause %q: %d\n", term.shorten(term.secrets.Scrub(c.Text), 2*textWidth), c.Events)
	}
	if p.OtherCauses > 0 {
		fmt.Fprintf(term.stdout, "  other causes: %d\n", p.OtherCauses)
	}
	if p.Omitted > 0 {
		fmt.Fprintf(term.stdout, "  left out: %d whose payload was erased or not kept\n", p.Omitted)
	}
	for _, gap := range p.HistoryGaps {
		fmt.Fprintf(term.stdout, "  incomplete: %s\n", gap)
	}
	if err := operate.Expired(p.ExpiredBefore); err != nil {
		fmt.Fprintf(term.stdout, "  incomplete: %v\n", err)
	}
	if p.GapsUnknown {
		fmt.Fprintln(term.stdout, "note: "+operate.GapsUnknownNote)
	}
	if p.Total > 0 && (dryRun || p.Total == int64(len(p.Sample))) {
		printEvents(term, p.Sample)
	}
}

func (c *actionCommand) printPlan(p *operate.Plan, f operate.Filter) {
	printSelected(c.term, string(p.Action), p, c.dryRun)
	if p.Total > 0 && p.Action == operate.Replay {
		fmt.Fprintln(c.term.stdout, `note: consumers' inboxes absorb a replay; to apply events again, "postrider inbox forget" (inbox.Forget) comes first`)
	}
	if p.Total > 0 && p.Action == operate.Cancel {
		printInFlight(c.term.stdout, p)
	}
	if p.KeptWaiting > 0 {
		fmt.Fprintf(c.term.stdout, "note: the key also has %s, which prune keeps; %s\n",
			english.Plural(int(p.KeptWaiting), "waiting event", ""), c.term.scoped(advice.CancelKey(f.Topic, f.Branch)))
	}
	if p.KeptDead > 0 {
		fmt.Fprintf(c.term.stdout, "note: the key also has %s, which prune keeps; %s\n",
			english.Plural(int(p.KeptDead), "dead letter", ""), c.term.scoped(advice.DiscardKey(f.Topic, f.Branch)))
	}
	for _, note := range branchNotes(p, f) {
		fmt.Fprintln(c.term.stdout, "note: "+oneLine(note))
	}
	if c.dryRun {
		fmt.Fprintln(c.term.stdout, "dry run: nothing was changed")
	}
}

// printInFlight names the events of a cancellation that can still arrive.
func printInFlight(out io.Writer, p *operate.Plan) {
	if p.InFlight == 0 {
		fmt.Fprintln(out, "note: none of these events is in flight")
		return
	}
	fmt.Fprintf(out, "note: if a relay is running, %d of these events may already be in flight, and can still arrive:\n", p.InFlight)
	shown := p.InFlightIDs[:min(len(p.InFlightIDs), 10)]
	for _, id := range shown {
		fmt.Fprintln(out, "  "+oneLine(id))
	}
	if more := p.InFlight - int64(len(shown)); len(p.InFlightIDs) > len(shown) { // copies share an id
		fmt.Fprintf(out, "  and %d more; --json names up to 1,000\n", more)
	}
}

// operationRunner runs an operation, and owns the flags that say how.
type operationRunner struct {
	term   *terminal
	by     func() operate.Actor
	rate   uint32
	asJSON bool
}

func newOperationRunner(term *terminal, cmd *cobra.Command) *operationRunner {
	r := &operationRunner{term: term, by: actorFlags(cmd)}
	cmd.Flags().Uint32Var(&r.rate, "rate", 1000, "maximum number of events per second; 0 means no limit")
	jsonFlag(cmd, &r.asJSON)
	return r
}

// run runs what begin returns, and prints its account. The first signal aborts
// it, the second one ends the process.
func (r *operationRunner) run(ctx context.Context, session operatorSession, report map[string]any, begin func(context.Context) (operate.Operation, error)) error {
	r.term.queueLog()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, os.Interrupt)
	go func() {
		defer signal.Stop(signals)
		select {
		case got := <-signals:
			if got == syscall.SIGTERM {
				end(operate.ErrShutdown)
			}
			end(nil) // Ctrl-C is the operator's own abort
		case <-ctx.Done():
		}
	}()
	op, err := begin(ctx)
	if err != nil {
		return err
	}
	goOn := fmt.Sprintf(`"postrider operations continue %d --rate %d" goes on from there`, op.ID, r.rate)
	var told time.Time
	id := op.ID
	op, err = session.Run(ctx, id, r.by(), operate.Pace{Rate: int(r.rate), Turn: op.Turn, Progress: func(op operate.Operation) {
		if op.Stage == operate.Running && time.Since(told) >= 2*time.Second {
			told = time.Now()
			fmt.Fprintln(r.term.stderr, accountOf(op))
		}
	}, Waiting: func(err error) {
		fmt.Fprintln(r.term.stderr, "warning: waiting for the database: "+r.term.secrets.Scrub(oneLine(err.Error())))
	}})
	if errors.Is(err, operate.ErrTakenOver) {
		return relay.Hint(err, fmt.Sprintf(`"postrider operations show %d" has its progress`, id))
	}
	if err != nil {
		if hint := relay.HintOf(explain(session.database, err)); hint != "" {
			goOn = hint + "; " + goOn
		}
		return relay.Hint(err, goOn)
	}
	copies, copiesErr := session.CancelCopies(ctx, op, r.by(), operate.Pace{Rate: int(r.rate)})
	if copies.ID != 0 {
		report["copies_operation"] = copies
	}
	if err := printOperation(r.term, op, r.asJSON, report); err != nil {
		return err
	}
	if copies.ID != 0 && !r.asJSON {
		fmt.Fprintf(r.term.stdout, "%s (%s)\n", accountOf(copies), copies.Selection)
	}
	if err := copiesLeft(op, copies, copiesErr); err != nil {
		return err
	}
	switch {
	case op.Stage != operate.Finished:
		return relay.Hint(fmt.Errorf("operation %d was aborted", op.ID), goOn)
	case op.Missed > 0 && op.Action == operate.Cancel:
		return relay.Hint(fmt.Errorf("%d events were not cancelled: they were delivered, fell due or were removed before their turn", op.Missed),
			fmt.Sprintf(`"postrider operations show %d --events" names them; repeat the command for any that still wait`, op.ID))
	case op.Missed > 0 && op.Action.Sends():
		return relay.Hint(fmt.Errorf("%s had been moved or removed, or the outbox refused %s as invalid", english.Plural(int(op.Missed), "event", ""), english.PluralWord(int(op.Missed), "it", "them")),
			fmt.Sprintf(`"postrider operations show %d --events" names them; an invalid event stays where it is until you correct its topic, key or headers`, op.ID))
	case op.Missed > 0 && op.Action == operate.Erase: // for the others an event that is gone is as good
		return relay.Hint(fmt.Errorf("%s had been moved or removed before %s turn", english.Plural(int(op.Missed), "event", ""), english.PluralWord(int(op.Missed), "its", "their")),
			fmt.Sprintf(`"postrider operations show %d --events" names them`, op.ID))
	}
	return session.CheckErased(ctx, op)
}

func accountOf(op operate.Operation) string {
	return fmt.Sprintf("operation %d (%s) %s: %s", op.ID, op.Action, op.Standing(), op.Account())
}

func printOperation(term *terminal, op operate.Operation, asJSON bool, report map[string]any) error {
	if report["operation"] = op; !asJSON {
		fmt.Fprintln(term.stdout, accountOf(op))
	}
	return term.printJSONIf(asJSON, report)
}

// operationsCommand lists, shows, aborts and continues recorded operations.
type operationsCommand struct {
	term   *terminal
	loader *configLoader
}

func newOperationsCommand(a *app) *cobra.Command {
	c := &operationsCommand{term: a.term, loader: a.loader}
	cmd := &cobra.Command{Use: "operations"}
	cmd.AddCommand(c.listCommand(), c.showCommand(), c.abortCommand(), c.continueCommand())
	return cmd
}

func (c *operationsCommand) listCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Args: cobra.NoArgs}
	return newestFirst(c.term, c.loader, cmd, "operations", operate.Outbox.Operations,
		[]any{"ID", "ACTION", "STATE", "TOTAL", "DONE", "MISSED", "LEFT", "UPDATED", "BY", "SELECTION"}, func(op operate.Operation) []any {
			return []any{op.ID, op.Action, op.Standing(), op.Total, op.Done, op.Missed, op.Left, op.Updated, op.By, op.Selection}
		})
}

func newAuditCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "audit", Args: cobra.NoArgs}
	return newestFirst(a.term, a.loader, cmd, "audit", operate.Outbox.Audit, []any{"ID", "AT", "BY", "USER", "ACTION", "DETAIL", "REASON"}, func(e operate.Entry) []any {
		if e.Operation != 0 {
			e.Action += " " + strconv.FormatInt(e.Operation, 10)
		}
		return []any{e.ID, e.At, e.By, e.User, e.Action, e.Detail, e.Reason}
	})
}

// newestFirst makes cmd print a page of what read returns.
func newestFirst[T any](term *terminal, loader *configLoader, cmd *cobra.Command, name string,
	read func(operate.Outbox, context.Context, int64, int) ([]T, error), head []any, row func(T) []any,
) *cobra.Command {
	limit, before := cmd.Flags().Int("limit", 50, "maximum number of entries to list"), cmd.Flags().Int64("before", 0, "list only entries with a lower id")
	var asJSON bool
	jsonFlag(cmd, &asJSON)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return loader.withSession(cmd, func(ctx context.Context, session operatorSession) error {
			page, err := read(session.Outbox, ctx, *before, *limit)
			if err != nil {
				return err
			}
			if asJSON {
				return term.printJSON(map[string]any{"database": session.database.Name, name: page})
			}
			rows := [][]any{head}
			for _, one := range page {
				rows = append(rows, row(one))
			}
			term.printRows(rows)
			return nil
		})
	}
	return cmd
}

// onOperation makes cmd do something with the operation that its argument names.
func (c *operationsCommand) onOperation(cmd *cobra.Command, do func(ctx context.Context, session operatorSession, op operate.Operation, report map[string]any) error) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := strconv.ParseInt(args[0], 10, 64)
		if err != nil {
			return wrongWithHint(`see "postrider operations list"`, "%q is not the number of an operation", args[0])
		}
		return c.loader.withSession(cmd, func(ctx context.Context, session operatorSession) error {
			op, err := session.Operation(ctx, id)
			if err != nil {
				return err
			}
			return do(ctx, session, op, map[string]any{"database": session.database.Name})
		})
	}
	return cmd
}

func (c *operationsCommand) showCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "show NUMBER"}
	events := cmd.Flags().Bool("events", false, "list each event with its outcome: done, missed or left")
	var asJSON bool
	jsonFlag(cmd, &asJSON)
	return c.onOperation(cmd, func(ctx context.Context, session operatorSession, op operate.Operation, report map[string]any) error {
		if *events {
			items, err := session.Items(ctx, op, 0, op.Total)
			if err != nil {
				return err
			}
			if report["events"] = items; !asJSON {
				for _, it := range items {
					fmt.Fprintln(c.term.stdout, oneLine(it.Identity+" "+it.Outcome+inBranch(it.Branch)))
				}
			}
		}
		one := []operate.Operation{op}
		if err := session.MarkStalled(ctx, one); err != nil {
			return err
		}
		return printOperation(c.term, one[0], asJSON, report)
	})
}

func (c *operationsCommand) abortCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "abort NUMBER"}
	by := actorFlags(cmd)
	var asJSON bool
	jsonFlag(cmd, &asJSON)
	return c.onOperation(cmd, func(ctx context.Context, session operatorSession, op operate.Operation, report map[string]any) error {
		op, err := session.Abort(ctx, op.ID, by())
		if err != nil {
			return err
		}
		return printOperation(c.term, op, asJSON, report)
	})
}

func (c *operationsCommand) continueCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "continue NUMBER"}
	runner := newOperationRunner(c.term, cmd)
	rate := cmd.Flags().Lookup("rate")
	rate.Usage, rate.DefValue = rate.Usage+" (default: the operation's last rate)", "0"
	return c.onOperation(cmd, func(ctx context.Context, session operatorSession, op operate.Operation, report map[string]any) error {
		if !rate.Changed {
			runner.rate = uint32(op.RateOr(int(runner.rate))) //nolint:gosec // a flag or the page has set it
		}
		return runner.run(ctx, session, report, func(ctx context.Context) (operate.Operation, error) {
			return session.Continue(ctx, op.ID, runner.by())
		})
	})
}
