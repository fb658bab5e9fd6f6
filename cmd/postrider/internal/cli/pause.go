package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/inspect"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
)

func (c *command) pause() *cobra.Command {
	return c.pausing("pause")
}

func (c *command) resume() *cobra.Command {
	return c.pausing("resume")
}

// pauseChange is what pause or resume did in one database.
type pauseChange struct {
	Name    string `json:"name"`
	Changed bool   `json:"changed"`

	before []string // what was paused
}

func (c *command) pausing(verb string) *cobra.Command {
	cmd := &cobra.Command{Use: verb + " --topic TOPIC | " + verb + " --destination NAME", Args: cobra.NoArgs}
	by, asJSON, flags := actorFlags(cmd), jsonFlag(cmd), cmd.Flags()
	topic := flags.String("topic", "", "name of the topic; patterns are not allowed")
	destination := flags.String("destination", "", "name of the destination: NAME for every broker, or BROKER/NAME for one")
	dryRun := flags.Bool("dry-run", false, "show what would change, and change nothing")
	cmd.MarkFlagsMutuallyExclusive("topic", "destination")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := c.takeSchemaOff(cmd.Context(), topic); err != nil {
			return err
		}
		target := operate.Target{Kind: "topic", Name: *topic}
		if *destination != "" {
			target = operate.Target{Kind: "destination", Name: *destination}
		}
		if err := target.Validate(); err != nil {
			return mistake{err}
		}
		databases, _, err := c.databases()
		if err != nil {
			return err
		}
		changes := []pauseChange{}
		err = c.eachDatabase(databases, func(d config.Database) error {
			return c.withOutbox(cmd.Context(), d, func(o operate.Outbox) error {
				change, err := setPause(cmd.Context(), o, target, by(), verb == "pause", *dryRun)
				if change.Name = d.Name; err == nil {
					changes = append(changes, change)
				}
				if err == nil && verb == "resume" {
					return pausedInHub(cmd.Context(), o, d.Hub, target)
				}
				return err
			})
		})
		if !*asJSON {
			c.printPauses(changes, target, verb, *dryRun)
		}
		if err == nil && verb == "resume" {
			err = notPaused(changes, target)
		}
		return cmp.Or(err, c.printJSONIf(*asJSON, map[string]any{"target": target, "dry_run": *dryRun, "databases": changes}))
	}
	return cmd
}

func setPause(ctx context.Context, o operate.Outbox, t operate.Target, by operate.Actor, pause, dryRun bool) (change pauseChange, err error) {
	paused, err := inspect.Outbox{DB: o.DB, Dialect: o.Dialect, Names: o.Names}.Paused(ctx)
	for _, p := range paused {
		change.before = append(change.before, operate.Target{Kind: p.Kind, Name: p.Name}.String())
	}
	switch {
	case err != nil:
	case dryRun:
		change.Changed = pause != slices.Contains(change.before, t.String())
	case pause:
		change.Changed, err = o.Pause(ctx, t, by)
	default:
		change.Changed, err = o.Resume(ctx, t, by)
	}
	return change, err
}

// pausedInHub fails the resume of a tenant whose events go on waiting.
func pausedInHub(ctx context.Context, o operate.Outbox, hub string, t operate.Target) error {
	if hub == "" || hub == o.Names.Schema {
		return nil
	}
	o.Names.Schema = hub
	paused, err := inspect.Outbox{DB: o.DB, Dialect: o.Dialect, Names: o.Names}.Paused(ctx)
	if slices.ContainsFunc(paused, func(p relay.Control) bool { return p.Kind == t.Kind && p.Name == t.Name }) {
		return relay.Hint(fmt.Errorf("%s is still paused for all schemas", t), "resume it in the hub: --schema "+hub)
	}
	return err
}

func (c *command) printPauses(changes []pauseChange, t operate.Target, verb string, dryRun bool) {
	for _, change := range changes {
		switch {
		case change.Changed && dryRun:
			fmt.Fprintf(c.stdout, "%s: %s would be %sd\n", change.Name, t, verb)
		case change.Changed:
			fmt.Fprintf(c.stdout, "%s: %s is %sd\n", change.Name, t, verb)
		case verb == "pause":
			fmt.Fprintf(c.stdout, "%s: %s was paused already\n", change.Name, t)
		}
	}
}

// notPaused fails a resume that changed nothing anywhere: the name is likely mistyped,
// and the events would go on waiting.
func notPaused(changes []pauseChange, t operate.Target) error {
	var paused []string
	for _, change := range changes {
		if change.Changed {
			return nil
		}
		paused = append(paused, change.before...)
	}
	slices.Sort(paused)
	return relay.Hint(fmt.Errorf("%s is not paused", t), "paused: "+cmp.Or(strings.Join(slices.Compact(paused), ", "), "nothing"))
}
