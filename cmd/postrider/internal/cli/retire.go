package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/advice"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/relay"
)

// retireCommand ends branches in every selected database and schema.
type retireCommand struct {
	term   *terminal
	loader *configLoader
	conn   connector

	retirement  operate.Retirement
	by          func() operate.Actor
	all, asJSON bool
}

// retiredBranch is what the command did to one branch.
type retiredBranch struct {
	Database string `json:"database"`
	operate.Retired
	Waiting int64 `json:"pending_events"`
}

func newRetireCommand(a *app) *cobra.Command {
	c := &retireCommand{term: a.term, loader: a.loader, conn: a.conn}
	cmd := &cobra.Command{Use: "retire --branch NAME", Args: cobra.NoArgs, RunE: c.run}
	flags := cmd.Flags()
	flags.StringArrayVar(&c.retirement.Branches, "branch", nil, "retire the branch of this `name` (repeatable)")
	flags.StringVar(&c.retirement.Topic, "topic", "", "only in this topic; * matches any text (default: all topics)")
	flags.BoolVar(&c.all, "all", false, "retire all branches")
	flags.BoolVar(&c.retirement.Undo, "undo", false, "let the branches take new events again")
	flags.BoolVar(&c.retirement.DryRun, "dry-run", false, "show what is selected, and change nothing")
	c.by = actorFlags(cmd)
	jsonFlag(cmd, &c.asJSON)
	return cmd
}

func (c *retireCommand) run(cmd *cobra.Command, _ []string) error {
	ctx, r := cmd.Context(), &c.retirement
	switch {
	case c.all == (len(r.Branches) > 0):
		return wrongWithHint(`"postrider status" names a branch that the routes lack`, "retire needs either --branch or --all")
	case slices.Contains(r.Branches, ""), cmd.Flag("topic").Changed && r.Topic == "":
		return wrongWithHint("is a variable of the shell not set?", "--branch or --topic is empty")
	}
	if err := c.loader.takeSchemaOff(ctx, &r.Topic); err != nil {
		return err
	}
	databases, cfg, err := c.loader.eachSchema(ctx)
	if err != nil {
		return err
	}
	done := []retiredBranch{}
	err = eachDatabase(c.term, databases, func(d config.Database) error {
		return c.conn.withOutbox(ctx, d, func(o operate.Outbox) error {
			some, err := c.retire(ctx, o, d, time.Duration(cfg.Relay.Lease))
			done = append(done, some...)
			return err
		})
	})
	if !c.asJSON && (err == nil || len(done) > 0) {
		c.print(done, len(databases) > 1 || c.loader.flags.only != "")
	}
	return cmp.Or(err, c.term.printJSONIf(c.asJSON, map[string]any{"branches": done, "dry_run": r.DryRun}), c.checkNames(done))
}

func (c *retireCommand) retire(ctx context.Context, o operate.Outbox, d config.Database, lease time.Duration) (done []retiredBranch, err error) {
	r, view := c.retirement, inspect.Outbox{Backend: o.Backend, Hub: d.Hub, Lease: lease}
	relays, _, err := view.Relays(ctx)
	if err != nil {
		return nil, err
	}
	r.Overrule = func(topic, branch string) bool {
		return slices.ContainsFunc(relays, func(live inspect.Relay) bool { return live.KeepsRetired(topic, branch) })
	}
	refused := c.checkLasts(ctx, o, relays)
	if refused != nil && !r.DryRun { // a dry run lists the branches first
		return nil, refused
	}
	selected, err := o.Retire(ctx, r, c.by())
	if len(selected) == 0 {
		return nil, err
	}
	report, uncounted := view.Health(ctx)
	for _, s := range selected {
		b := retiredBranch{Database: d.Name, Retired: s}
		if i := slices.IndexFunc(report.Topics, func(t relay.TopicReport) bool { return t.Topic == s.Topic && t.Branch == s.Branch }); i >= 0 {
			b.Waiting = report.Topics[i].PendingEvents
		}
		done = append(done, b)
	}
	return done, cmp.Or(err, refused, uncounted)
}

// checkLasts fails if a relay would undo the retirement at once.
func (c *retireCommand) checkLasts(ctx context.Context, o operate.Outbox, relays []inspect.Relay) error {
	trial := c.retirement
	if trial.Undo {
		return nil
	}
	trial.DryRun = true
	selected, err := o.Retire(ctx, trial, c.by())
	for _, s := range selected {
		for _, r := range relays {
			if s.Changed && r.Revives(s.Topic, s.Branch) {
				return relay.Hint(fmt.Errorf("the relay on %s is of an earlier release, and would bring back the %s", r.Host, operate.DescribeTopic(s.Topic, s.Branch)),
					`stop or upgrade that relay first, or give the branch "retired: true" in its routes`)
			}
		}
	}
	return err
}

// checkNames fails for a branch that no record has.
func (c *retireCommand) checkNames(done []retiredBranch) error {
	for _, name := range c.retirement.Branches {
		if !slices.ContainsFunc(done, func(b retiredBranch) bool { return b.Branch == name }) {
			return relay.Hint(fmt.Errorf("no selected topic has a branch %q", name), "it may have ended already; "+advice.ListBranches)
		}
	}
	return nil
}

// print names the database in its hints if the configuration has several.
func (c *retireCommand) print(done []retiredBranch, several bool) {
	if len(done) == 0 {
		fmt.Fprintln(c.term.stdout, "no branch was found")
	}
	for _, b := range done {
		target := operate.TopicTarget(b.Topic, b.Branch)
		fmt.Fprintf(c.term.stdout, "%s: %s %s\n", b.Database, target, c.outcome(b.Changed))
		if b.Waiting == 0 || c.retirement.Undo {
			continue
		}
		var scope advice.Scope
		if several {
			scope.Only = b.Database
		}
		waiting := english.Plural(int(b.Waiting), "copy still waits", "copies still wait")
		fmt.Fprintf(c.term.stdout, "note: %s for it; %s\n", waiting, c.term.scoped(scope.Steps(advice.StrandedCopies(b.Topic, b.Branch))))
	}
}

func (c *retireCommand) outcome(changed bool) string {
	state := "retired"
	if c.retirement.Undo {
		state = "active"
	}
	switch {
	case !changed:
		return "is already " + state
	case c.retirement.DryRun:
		return "would be " + state
	}
	return "is now " + state
}
